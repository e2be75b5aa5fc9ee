/** `invite` and `join` without systemd. e2e/packages/debian.test.ts has them with the service. */
import {
  chownSync,
  existsSync,
  lchownSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { readConfiguration } from '../../../src/cli/configuration/configuration.ts'
import { lineOf } from '../../../src/cli/join/invitation.ts'
import { has, makeDirectory } from '../../support/machine.ts'
import { cli, startNode } from '../../support/cli.ts'

const directory = makeDirectory()
const invitation = {
  cluster: 'Büro; 2',
  keys: [new Uint8Array(32).fill(7)],
  peers: ['pbx1.example.com:4001'],
  latest: ['Custom:night*'],
}
const line = lineOf(invitation)
let count = 0

/** The files of a server, and the flags that name them. */
function server(text?: string | Buffer) {
  const folder = join(directory, String((count += 1)))
  const [config, data] = [join(folder, 'lampfield.conf'), join(directory, `data${count}`)]
  if (text !== undefined) mkdirSync(folder)
  if (text !== undefined) writeFileSync(config, text, { mode: 0o640 })
  const read = () => {
    const { settings, faults } = readConfiguration({ config }, {})
    expect(faults).toEqual([])
    const { cluster, keyFile: keys, peer } = settings.general
    return { cluster, keys, peer, latest: settings.reducers.latest }
  }
  return { folder, config, data, read, flags: ['--config', config, '--data-dir', data] }
}
const joined = {
  cluster: 'Büro; 2',
  keys: invitation.keys,
  peer: ['/dns4/pbx1.example.com/tcp/4001'],
  latest: ['Custom:night*'],
}
const wrapped = (between: string): string => line.match(/.{1,60}/g)!.join(between)

describe('invite', () => {
  test('passes name, key, addresses and reducers to the server that joins', async (t) => {
    const [first, second] = [
      server('[general]\ncluster = office\n[reducers]\nlatest = Custom:night*, Custom:door\n'),
      server(),
    ]
    expect(await cli(['invite', ...first.flags])).toMatchObject({ code: 1, out: '' })
    expect(existsSync(join(first.folder, 'cluster.key'))).toBe(false)
    const node = await startNode(first.data, ['--config', first.config])
    t.onTestFinished(async () => void (await node.stop('SIGKILL')))
    const { code, out } = await cli(['invite', '--address', 'pbx1.example.com', ...first.flags])
    expect([code, out]).toEqual([0, expect.stringMatching(/^\S+\n$/)])
    expect((await cli(['invite', '--address', 'pbx1.example.com', ...first.flags])).out).toBe(out)
    await cli(['join', ...second.flags], out)
    expect(first.read().keys).toHaveLength(1)
    expect(second.read()).toEqual({
      ...first.read(),
      peer: [...joined.peer, expect.stringContaining('/ip4/127.0.0.1/')],
    })
  })
})

describe('join', () => {
  test.each([
    ['as an argument', [line], ''],
    ['as several words', wrapped(' ').split(' '), ''],
    ['without a line end', [], line],
    ['wrapped and indented', [], `  ${wrapped('\r\n\t ')}\r\n`],
    [
      'quoted in a mail',
      [],
      `Hello Ann,\n\nrun lampfield join with\n> > ${wrapped('\n> > ')}\n\nbe safe\n`,
    ],
    ['quoted-printable', [], wrapped('=\r\n')],
    ['in capitals and quotation marks', [], `\ufeff“${wrapped('\u200b').toUpperCase()}”`],
  ])('accepts an invitation %s', async (_, args, input) => {
    const { flags, read, folder } = server()
    expect(await cli(['join', ...args, ...flags], input)).toMatchObject({
      code: 0,
      out: expect.stringContaining('Restart the node'),
    })
    expect(read()).toEqual(joined)
    expect(statSync(join(folder, 'cluster.key')).mode & 0o777).toBe(0o600)
  })

  test.each([
    ['nothing', ''],
    ['a cut line', line.slice(0, -3)],
    ['a line without its middle', line.slice(0, 60) + line.slice(120)],
    ['a line with a wrong digit', line.replace('0707', '0708')],
    [
      'a line that would add a setting',
      lineOf({ ...invitation, cluster: 'x\n[hooks]\non_change = /bin/sh' }),
    ],
    ['a line with a wrong address', lineOf({ ...invitation, peers: ['1:2:3'] })],
  ])('changes nothing when given %s', async (_, input) => {
    const { flags, config, folder } = server('[general]\n')
    const { code, err } = await cli(['join', ...flags], input)
    expect([code, err]).toEqual([2, expect.stringContaining('nothing was changed')])
    expect(err).not.toContain('0707')
    expect([readdirSync(folder), readFileSync(config, 'utf8')]).toEqual([
      ['lampfield.conf'],
      '[general]\n',
    ])
  })

  test('preserves other settings and the earlier key, however often it runs', async () => {
    const text =
      ';--\n[general]\n--;\n[General]\nname = Köln\ncluster => old\npeer = 10.0.0.9\n[reducers]\nlatest = Custom:other\n[asterisk]\n'
    const { flags, read, config, folder } = server(
      Buffer.from(`\ufeff${text.replaceAll('\n', '\r\n')}`, 'utf16le'),
    )
    await cli(['keygen', join(folder, 'cluster.key')])
    const earlier = readFileSync(join(folder, 'cluster.key'), 'utf8')
    const { out } = await cli(['join', line, ...flags])
    expect(readFileSync(/earlier key is in (.+)\.\n/.exec(out)![1]!, 'utf8')).toBe(earlier)
    expect(read()).toEqual({ ...joined, peer: [...joined.peer, '/ip4/10.0.0.9/tcp/4001'] })
    const written = readFileSync(config, 'utf8')
    expect(written).toMatch(/name = Köln\n; cluster => old\n[^]*\[asterisk\]\n$/)
    expect(statSync(config).mode & 0o777).toBe(0o640)
    const { ino } = statSync(config)
    await cli(['join', line, ...flags])
    expect([
      readFileSync(config, 'utf8'),
      readdirSync(folder).length,
      statSync(config).ino,
    ]).toEqual([written, 3, ino])
  })

  test.runIf(has('root')).each(['lampfield.conf', 'cluster.key'])(
    'follows a symbolic link %s only if root owns it',
    async (name) => {
      const [{ flags, folder, read }, { config: target }] = [server(), server('[general]\n')]
      const [link, user] = [join(folder, name), 4001]
      mkdirSync(folder)
      chownSync(folder, user, user)
      symlinkSync(target, link)
      lchownSync(link, user, user)
      expect(await cli(['join', line, ...flags])).toMatchObject({
        code: 1,
        err: expect.stringContaining(`leads to ${target}`),
      })
      expect([readdirSync(folder), readFileSync(target, 'utf8')]).toEqual([[name], '[general]\n'])
      lchownSync(link, 0, 0)
      expect(await cli(['join', line, ...flags])).toMatchObject({ code: 0 })
      expect([read(), lstatSync(link).isSymbolicLink()]).toEqual([joined, true])
    },
  )

  test.runIf(has('root')).each([
    ['root', 0, 0, 0o700],
    ['another user', 4001, 0, 0o701],
    ['a user in its group', 4001, 4001, 0o710],
  ])(
    'widens a private directory only as far as a node of %s needs',
    async (_, user, group, mode) => {
      const { flags, folder, data } = server()
      for (const each of [folder, data]) mkdirSync(each, { mode: 0o700 })
      chownSync(folder, 0, group)
      chownSync(data, user, user)

      const { out } = await cli(['join', line, ...flags])
      expect(statSync(folder).mode & 0o777).toBe(mode)
      expect(out.includes(`Changed the mode of ${folder} from 700 to`)).toBe(mode !== 0o700)
    },
  )

  test('warns of the values and tombstones that a server brings along', async (t) => {
    const { config, data, flags, read } = server('[general]\ncluster = trial\n')
    const node = await startNode(data, ['--config', config])
    t.onTestFinished(async () => void (await node.stop('SIGKILL')))
    const db = (...args: string[]) => cli(['db', ...args, '--data-dir', data])
    const decline = () => cli(['join', line, ...flags], 'n\n', { isTTY: true })

    await db('put', 'desk', '1', 'x')
    await db('del', 'desk', '1')
    expect((await decline()).err).toContain('brings 0 lasting values and 1 deletion to')

    await db('put', 'desk', '2', 'x')
    expect((await decline()).err).toContain('brings 1 lasting value and 1 deletion to')
    expect(read().cluster).toBe('trial')

    await node.stop()
    const { code, err } = await cli(['join', line, ...flags])
    expect(code).toBe(0)
    expect(err).toContain('brings any lasting values and deletions in its store')
    expect(err).toContain(`mv ${data}/store ${data}/store.$(date +%s)`)

    // Name and key stay the same now, and then only the key changes.
    expect((await cli(['join', line, ...flags])).err).toBe('')
    const rekeyed = lineOf({ ...invitation, keys: [new Uint8Array(32).fill(8)] })
    expect((await cli(['join', rekeyed, ...flags])).err).toContain('brings any lasting values')
  })

  test('does not warn on a server without lasting values', async (t) => {
    const { data, flags } = server()
    const node = await startNode(data)
    t.onTestFinished(async () => void (await node.stop('SIGKILL')))

    expect(await cli(['join', line, ...flags])).toMatchObject({ code: 0, err: '' })
  })
})
