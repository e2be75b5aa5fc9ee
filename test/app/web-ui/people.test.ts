import { describe, expect, test } from 'vitest'
import { deviceStates, type DeviceState } from '../../../src/index.ts'
import { abbreviateName } from '../../../src/app/web-ui/format.ts'
import { statusesOf, type PersonStatus } from '../../../src/app/web-ui/person-status.ts'
import { PhoneBook } from '../../../src/app/web-ui/data/phone-book.ts'
import { createSearchFilter } from '../../../src/app/web-ui/search.ts'
import { StateStore } from '../../../src/app/web-ui/data/state-store.ts'

type Lamps = Readonly<Record<string, DeviceState>>

/** Returns a store in which 12, 13 and 9912 have names. `lost` are the lamps of a dead server. */
function createStore(current: Lamps, lost: Lamps = {}): StateStore {
  const states = new StateStore()
  const names = [12, 13, 9912].map((number) => ({
    key: `cidname/${number}`,
    value: 'Jo',
    by: null,
  }))
  states.applySnapshot('shared_db', names)
  states.applySnapshot(
    'device_state',
    Object.entries(current).map(([key, value]) => ({ key, value, by: null })),
  )
  const lostLamps = new Map(
    Object.entries(lost).map(([key, value]) => [key, { value, by: null, lastKnownAt: 1 }]),
  )
  states.updateLastKnownLamps(new Map([['dead', lostLamps]]), new Map())
  return states
}

const firstStatusOf = (states: StateStore): PersonStatus =>
  statusesOf(new PhoneBook(states, []).people, states)[0]!

describe('the name of a person', () => {
  test('comes from the family people, or else from the phone book', () => {
    const states = new StateStore()
    const values = { 'people/12': 'Ann', 'cidname/12': 'A customer', 'cidname/13': 'Bo' }
    states.applySnapshot(
      'shared_db',
      Object.entries(values).map(([key, value]) => ({ key, value, by: null })),
    )

    const phoneBook = new PhoneBook(states, [])

    expect(phoneBook.nameOfDevice('PJSIP/12')).toBe('Ann')
    expect(phoneBook.nameOfDevice('PJSIP/13')).toBe('Bo')
  })
})

describe('the lamp of a person', () => {
  test.for<[Lamps, Lamps, string]>([
    [{ 'PJSIP/12': 'INUSE', 'User:12': 'RINGING' }, {}, 'RINGINUSE'],
    [{ 'PJSIP/12': 'NOT_INUSE', 'PJSIP/9912': 'INUSE' }, {}, 'NOT_INUSE'],
    [{ 'PJSIP/12': 'NOT_INUSE', 'Pause:12': 'INUSE' }, {}, 'NOT_INUSE, Paused'],
    [{ 'SIP/12': 'NOT_INUSE', 'Queue:help_pause_SIP/12': 'INUSE' }, {}, 'NOT_INUSE, Paused'],
    [{ 'SIP/12': 'NOT_INUSE', 'Queue:help_pause_SIP/12': 'NOT_INUSE' }, {}, 'NOT_INUSE'],
    [{ 'SIP/12': 'NOT_INUSE', 'Custom:QUEUE12*400': 'INUSE' }, {}, 'NOT_INUSE'],
    [{ 'SIP/12': 'UNAVAILABLE', 'Custom:DND12': 'NOT_INUSE' }, {}, 'UNAVAILABLE'],
    [{ 'SIP/12': 'INUSE', 'Custom:DND12': 'BUSY' }, {}, 'BUSY, On a call, Do not disturb'],
    [{ 'SIP/12': 'BUSY', 'Custom:DND12': 'BUSY' }, {}, 'BUSY, On a call, Do not disturb'],
    [{ 'SIP/12': 'RINGING', 'Custom:DND12': 'BUSY' }, {}, 'RINGING, Do not disturb'],
    [{ 'IAX2/12': 'UNKNOWN' }, {}, 'NOT_INUSE'],
    [{ 'SCCP/12': 'INUSE', 'Custom:DND12': 'NOT_INUSE' }, {}, 'INUSE'],
    [{ 'Custom:CF12': 'BUSY' }, {}, 'UNAVAILABLE, Forwarding'],
    [{}, { 'Custom:DND12': 'BUSY' }, 'was BUSY, Do not disturb'],
    [{ 'PJSIP/12': 'NOT_INUSE' }, { 'Custom:DND12': 'BUSY', 'Pause:12': 'INUSE' }, 'NOT_INUSE'],
    [{ 'SIP/12': 'NOT_INUSE' }, { 'PJSIP/12': 'INUSE' }, 'NOT_INUSE'],
    [{ 'Custom:DND12': 'BUSY' }, { 'PJSIP/12': 'RINGING' }, 'BUSY, Do not disturb'],
    [{ 'Custom:DND12': 'UNAVAILABLE' }, { 'PJSIP/12': 'INUSE' }, 'was INUSE'],
    [{ 'Custom:DND12': 'NOT_INUSE' }, { 'PJSIP/12': 'INUSE' }, 'was INUSE'],
  ])('with %j, and %j on a dead server, shows %s', ([current, lost, expected]) => {
    const { lampState, notes } = firstStatusOf(createStore(current, lost))
    const state = `${lampState.lastKnownAt === undefined ? '' : 'was '}${String(lampState.value)}`
    expect([state, ...notes.map(({ text }) => text)].join(', ')).toBe(expected)
  })

  test.for<[Record<string, number>, string[]]>([
    [{ '12@default': 2, '12@device': 2 }, ['2 new messages']],
    [{ '12@default': 0, '12@sales': 4 }, []],
    [{ '12@device': 1 }, ['1 new message']],
    [{ '12@sales': 0, '12@device': 2, '120@default': 1 }, []],
  ])('with the mailboxes %j says %j', ([counts, expected]) => {
    const states = createStore({ 'PJSIP/12': 'INUSE' })
    states.applySnapshot(
      'mwi',
      Object.entries(counts).map(([key, newMessages]) => ({
        key,
        value: { newMessages, oldMessages: 0 },
        by: null,
      })),
    )
    expect(firstStatusOf(states).notes.map(({ text }) => text)).toEqual(expected)
  })
})

describe('the phone book', () => {
  const hints = Object.entries({
    '9912@groups': ['PJSIP/desk', 'PJSIP/mobile', 'PJSIP/13', 'Queue:help_pause_PJSIP/desk'],
    '12@default': ['PJSIP/desk', 'Custom:closed'],
    '13@default': ['PJSIP/mobile', 'Custom:closed'],
    '14@default': ['PJSIP/desk'],
  }).map(([extension, names]) => {
    const devices = names.map((name) => ({ name, state: 'INVALID' as const }))
    return { extension, devices, state: 'Unavailable', code: 4, watchers: 0 }
  })
  const phoneBook = new PhoneBook(createStore({}), hints)

  test.for([
    ['PJSIP/desk', '12'],
    ['PJSIP/13', '13'],
    ['Custom:closed', undefined],
  ] as const)('assigns %s of a hint to %s', ([device, owner]) => {
    expect(phoneBook.ownerOf(device)).toBe(owner)
  })

  test('shows the pause of a phone for its owner, but not for her ring group', () => {
    const states = createStore({
      'PJSIP/desk': 'NOT_INUSE',
      'Queue:help_pause_PJSIP/desk': 'INUSE',
    })
    const statuses = statusesOf(new PhoneBook(states, hints).people, states)
    expect(statuses.map(({ person, notes }) => [person.number, notes[0]?.text])).toEqual([
      ['12', 'Paused'],
      ['9912', undefined],
    ])
  })

  test('lists no person without a device', () => {
    expect(phoneBook.people).toEqual([])
  })

  test('names the phones of other drivers, but neither ports nor switches', () => {
    const names = ['SCCP/12', 'DAHDI/12', 'Custom:12'].map((device) =>
      phoneBook.nameOfDevice(device),
    )
    expect(names).toEqual(['Jo', '', ''])
  })
})

describe('the search', () => {
  const names = [
    'Inés',
    'Jorg',
    'Søren',
    'Łukasz',
    'Weiß',
    'İpek',
    'Вера',
    'D’Arcy',
    'Ben Carter',
    "Pat O'Brien",
    'Ann-Marie',
    'Johanna',
    'Custom:OfficeNight',
    'Custom:IVRClosed',
    'Custom:salesDND',
    '王小明',
    'cidname/0305550101',
    'cidname/+49305550102',
  ]

  test.for([
    ['ines', 'Inés'],
    ['ine\u0301*', 'Inés'],
    ['JÖRG', 'Jorg'],
    ['soren', 'Søren'],
    ['lukasz', 'Łukasz'],
    ['weiss', 'Weiß'],
    ['ipek', 'İpek'],
    ['вера', 'Вера'],
    ["d'arcy", 'D’Arcy'],
    ['darcy', 'D’Arcy'],
    ['obrien', "Pat O'Brien"],
    ['brien', "Pat O'Brien"],
    ['ann', 'Ann-Marie'],
    ['annmarie', 'Ann-Marie'],
    ['night', 'Custom:OfficeNight'],
    ['officenight', 'Custom:OfficeNight'],
    ['closed', 'Custom:IVRClosed'],
    ['dnd', 'Custom:salesDND'],
    ['小明', '王小明'],
    ['5550101', 'cidname/0305550101'],
    ['carter, ben', 'Ben Carter'],
    ['(030) 555-0101', 'cidname/0305550101'],
    ['cidname/030/555 0101', 'cidname/0305550101'],
    ['+49 (0)30 555-0102', 'cidname/+49305550102'],
  ] as const)('for %s finds %s', ([text, expected]) => {
    const search = createSearchFilter(text)
    expect(names.filter((name) => search({ names: [name], server: 'hannover' }))).toEqual([
      expected,
    ])
  })

  test.for([
    ['ringing', ['RINGING', 'RINGINUSE']],
    ['in use', ['INUSE', 'RINGINUSE']],
    ['Ringing, in use', ['RINGINUSE']],
    ['idle', ['NOT_INUSE']],
    ['not in use', ['NOT_INUSE']],
  ] as const)('for %s finds the states %j', ([text, expected]) => {
    const search = createSearchFilter(text)
    expect(deviceStates.filter((state) => search({ names: [], state }))).toEqual(expected)
  })

  test('matches a note only at the beginning of a word', () => {
    const person = { names: ['Jo'], labels: ['Forwarding'] }
    expect(['forward', 'Ward'].map((text) => createSearchFilter(text)(person))).toEqual([
      true,
      false,
    ])
  })
})

test('the map tells long names apart', () => {
  const names = [
    'pbx-frankfurt-main-01.example.com',
    'pbx-frankfurt-main-02.example.com',
    'pbx-frankfurt-east',
    'voicemail.example.com',
  ]
  expect(names.map((name) => abbreviateName(name, names))).toEqual([
    'pbx-…ain-01.e…',
    'pbx-…ain-02.e…',
    'pbx-…furt-eas…',
    'voicemail.exa…',
  ])
})
