/** Generates the two pages of the library's reference, which sort its exports by task. */
import { engineConditionKindsIn } from '../../../src/engine/model/condition.ts'
import { pbxProfile } from '../../../src/pbx/node.ts'
import { anchorOf } from '../../support/manual-pages.ts'
import { describeExports } from './declarations.ts'
import { escapeMarkdown, formatPage, formatTable, inlineCode, wrap } from './markdown.ts'

interface Task {
  readonly title: string
  /** The calls for the task, which the page's index lists. Words are separated by whitespace. */
  readonly calls: string
  /** The types and the rarer calls that follow them. */
  readonly others: string
  readonly introduction?: string
}

const everydayTasks: readonly Task[] = [
  {
    title: 'Define a channel',
    calls:
      'defineChannel sumReducer minReducer maxReducer unionReducer latestReducer isFiniteNumber',
    others: `ChannelDefinition Reducer LatestReducer Entries Entry StandardSchema Channel AnyChannel
      ChannelReference ValueOf SummaryOf`,
  },
  {
    title: 'Start and stop a node',
    calls: 'createNode node.start() node.isReady() node.stop()',
    others: `NodeOptions ChannelOption ChannelRole StartOptions StopOptions Node NodeStatus
      node.hasJoined() node.addresses() node.usePeers() node[Symbol.asyncDispose]()`,
  },
  {
    title: 'Write values',
    calls: 'node.set() node.unset() node.settled() node.drain()',
    others: 'SetOptions SettledOptions',
  },
  {
    title: 'Read values',
    calls: 'node.get() node.list() node.own() node.snapshot() node.entries()',
    others: 'ValueView EntryView',
  },
  {
    title: 'Follow changes',
    calls: 'node.watch() node.until() node.addEventListener()',
    others: `WatchOptions WatchedChange WaitOptions ListenerOptions NodeEvent NodeEventMap
      ChannelEvents ChangeEvent EntryEvent TypedEventTarget`,
  },
  {
    title: 'Run a task on one server',
    calls: 'node.lead() node.leader()',
    others: 'LeadOptions LeaderOptions',
  },
  {
    title: 'Know the other servers',
    calls: 'node.members() node.introduce() node.forget()',
    others: 'MemberView MemberStatus MemberEvent EntityId',
  },
  {
    title: 'Handle errors and report health',
    calls: 'LampfieldError node.conditions() pinoLog',
    others: 'ErrorCode Condition ConditionKind Severity ConditionEvent Log PinoLike',
  },
  {
    title: 'Test in virtual time',
    introduction: 'Import these names from `lampfield/testing`.',
    calls: 'VirtualCluster VirtualServer VirtualLan assertReducerLaws',
    others: 'VirtualServers VirtualLine LineOptions VirtualClock entityIdOf seededRandom',
  },
]

const advancedTasks: readonly Task[] = [
  {
    title: 'Diagnose a cluster',
    calls: 'node.check() node.explain() node.channels() node.stats() node.roundTrips()',
    others: `CheckReport CheckedMember Explanation ChannelView RoundTripOptions RoundTripReport
      TimedMember Alarm AlarmEvent`,
  },
  {
    title: 'Run a standby pair',
    calls: 'node.standBy() node.useEntity()',
    others: '',
  },
  {
    title: 'Read the states of PBXs',
    calls: 'deviceStates deviceStateReducer',
    others: 'DeviceState MailboxCounts',
  },
  {
    title: 'Replace the clock, network or disk in a test',
    calls: 'Clock Network Storage Identity',
    others: 'NetworkHandlers Cancel',
  },
]

const sections = new Map(
  ['src/index.ts', 'src/testing.ts'].flatMap((path) => [...describeExports(path)]),
)

const wordsOf = (text: string): string[] => text.match(/\S+/g) ?? []
const namesOf = ({ calls, others }: Task): string[] => wordsOf(`${calls} ${others}`)
const linkTo = (title: string, text = title): string => `[${text}](#${anchorOf(title)})`

export const exportedNames: readonly string[] = [...sections.keys()]
export const listedNames: readonly string[] = [...everydayTasks, ...advancedTasks].flatMap(namesOf)

function formatTasks(tasks: readonly Task[]): string[] {
  const index = tasks.map(({ title, calls }) => [
    linkTo(title),
    wordsOf(calls)
      .map((name) => linkTo(name, inlineCode(name)))
      .join(', '),
  ])
  return [
    formatTable(['task', 'names'], index),
    ...tasks.flatMap((task) => [
      `## ${task.title}`,
      task.introduction ?? '',
      ...namesOf(task).flatMap((name) => [`### ${inlineCode(name)}`, ...sections.get(name)!]),
    ]),
  ]
}

export function libraryPage(): string {
  return formatPage(
    'Library API reference',
    wrap(`This page has what applications use, by task. [The library](../library.md) is an introduction. Diagnosis,
      standby pairs, telephony and test hooks are on [a second page](library-advanced.md).`),
    ...formatTasks(everydayTasks),
  )
}

export function advancedLibraryPage(): string {
  const conditions = Object.entries(engineConditionKindsIn(pbxProfile.wording))
  return formatPage(
    'Library API reference: advanced use',
    'Most applications need only [the first page](library.md).',
    ...formatTasks(advancedTasks),
    '## Kinds of condition',
    '[`node.conditions()`](library.md#nodeconditions) can report these kinds.',
    formatTable(
      ['kind', 'severity', 'meaning', 'remedy'],
      conditions.map(([kind, { severity, meaning, remedy }]) => [
        inlineCode(kind),
        severity,
        escapeMarkdown(meaning),
        escapeMarkdown(remedy),
      ]),
    ),
  )
}
