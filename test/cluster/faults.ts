/**
 * Plants one fault after the other into a copy of the sources, and shows that random histories find each of them:
 * `npm run simulate:faults -- [number of the fault]`.
 */
import { execFile } from 'node:child_process'
import { readFile, realpath } from 'node:fs/promises'
import { promisify } from 'node:util'
import type { OnLoadArgs, OnLoadResult } from 'esbuild'
import { bundle } from '../bundle.ts'

interface Fault {
  /** What is wrong then, and the invariant that does not hold. */
  readonly name: string
  readonly invariant: number
  /** Occurs once in src/cluster, or for invariant 11 in src/asterisk, in any format. */
  readonly find: string
  readonly replace: string
  /** Only histories with several sites find it. */
  readonly needsSites?: boolean
}

const faults: readonly Fault[] = [
  {
    name: 'of two nodes of one server the older one counts',
    invariant: 3,
    find: ': first > second',
    replace: ': first < second',
  },
  {
    name: 'a restarted node trusts a clock that was set back',
    invariant: 3,
    find: 'Math.max(clock.wallMs(), store.incarnation + 1)',
    replace: 'clock.wallMs()',
  },
  {
    name: 'a feed counts before it is complete',
    invariant: 4,
    find: '&& (member.feed.isActive || isComplete(member))',
    replace: '',
  },
  {
    name: 'a newer heartbeat does not refute a suspicion',
    invariant: 9,
    find: 'else {\n      member.heartbeatsToClear = 0',
    replace: "else if (member.status !== 'suspect') {\n      member.heartbeatsToClear = 0",
  },
  {
    name: 'a silent member is never suspected',
    invariant: 5,
    find: 'if (now < this.#deadlineOf(member, now)) continue',
    replace: "if (now < this.#deadlineOf(member, now) || member.status === 'alive') continue",
  },
  {
    name: 'a node that stood still blames the others',
    invariant: 9,
    find: 'if (hasStalled) member.deadline',
    replace: 'if (false) member.deadline',
  },
  {
    name: 'the states of a server that restarts are not held',
    invariant: 10,
    find: 'if (leaves > 1) this',
    replace: 'if (false) this',
  },
  {
    name: 'compaction forgets entries',
    invariant: 8,
    find: 'copies.push(copy)',
    replace: "if (key !== 'Custom:3') copies.push(copy)",
  },
  {
    name: 'a feed is never compacted',
    invariant: 7,
    find: 'this.#writeCount >',
    replace: 'false && this.#writeCount >',
  },
  {
    name: 'only the last value of a message is published',
    invariant: 8,
    find: 'before?.transaction === this.#transaction',
    replace: 'false',
  },
  {
    name: 'missing updates are not fetched',
    invariant: 8,
    find: 'if (!isSync) this.options.onMissing(neighbour)',
    replace: 'if (isSync) this.options.onMissing(neighbour)',
  },
  {
    name: 'updates are applied without a look at their hash',
    invariant: 6,
    find: 'length === head.length &&',
    replace: 'true ||',
  },
  {
    name: 'signatures are not checked',
    invariant: 6,
    find: 'message.peer === neighbour ||',
    replace: 'true ||',
  },
  {
    name: 'a new value can be older than the one that it replaces',
    invariant: 3,
    find: 'return this.memberlist.all().reduce((newest, { feed })',
    replace: 'return 0 * this.memberlist.all().reduce((newest, { feed })',
  },
  {
    name: 'feeds that change places are computed one after the other',
    invariant: 10,
    find: 'this.#changing.length === 0 ? feed.alone : [feed, ...this.#changing]',
    replace: 'feed.alone',
  },
  {
    name: 'an acknowledged value is not on disk',
    invariant: 8,
    find: 'keep(`entry/${channel.name}/${key}`, entry)',
    replace: 'this.#kept.size % 4 !== 3 && keep(`entry/${channel.name}/${key}`, entry)',
  },
  {
    name: 'names that do not exist any more count as entries',
    invariant: 7,
    find: 'this.#liveCount += Number(text !== deleted) - Number(Boolean(before))',
    replace: 'this.#liveCount += Number(before === undefined)',
  },
  {
    name: 'a new server does not get the values that outlived their servers',
    invariant: 1,
    find: 'state === undefined || state.digest === digest',
    replace: 'true',
  },
  {
    name: 'the newest value of another server is not on disk',
    invariant: 2,
    find: 'if (!state.hasNewest(own, key)) store.keepNewest',
    replace: 'if (false) store.keepNewest',
  },
  {
    name: 'a machine that was set back to a snapshot does not notice it',
    invariant: 3,
    find: 'this.#noticeRollback(response)',
    replace: '',
  },
  {
    name: 'what a machine published before it was set back counts again',
    invariant: 4,
    find: 'Buffer.compare(head.hash, hash) === 0)',
    replace: 'true)',
  },
  {
    name: 'a server can add names beyond the limit of entries',
    invariant: 10,
    find: '!fullMembers(live, entriesMax).includes(self)',
    replace: 'true',
  },
  {
    name: 'a server is ignored when another one has filled the limit of entries',
    invariant: 10,
    find: 'const overdraft = 2',
    replace: 'const overdraft = 1',
  },
  {
    name: 'a node that heard more of a silent server ignores the suspicion',
    invariant: 5,
    find: 'isJustHeard ? member.heartbeat : member.forwardedHeartbeat',
    replace: 'member.heartbeat',
  },
  {
    name: 'a wrong clock is not named',
    invariant: 3,
    find: 'Math.abs(member.clockOffsetMs) > clockMaxMs',
    replace: 'false',
  },
  {
    name: 'the state that a starting Asterisk finds in its database is news',
    invariant: 11,
    find: 'value === (held ?? first)',
    replace: 'value === held',
  },
  {
    name: 'the calls that a node has missed ring again',
    invariant: 11,
    find: 'else this.#merge(key, value)',
    replace: "else (this.#merge(key, value), key.startsWith('PJSIP/') && this.#exchange?.reported(key, { value, link: 'in step' }))",
  },
  {
    name: 'the poll of an empty spool is news',
    invariant: 11,
    find: "isShared: mailboxStorage !== 'separate'",
    replace: 'isShared: true',
  },
  {
    name: 'the echo of a switch is news',
    invariant: 11,
    find: 'told.includes(value)',
    replace: 'false',
  },
  {
    name: 'a far server gets no more time than a near one',
    invariant: 10,
    find: 'return ms === 0 ? 0 : this.silenceMs(ms)',
    replace: 'return 0',
    needsSites: true,
  },
  {
    name: 'a slow line gets no more time than a fast one',
    invariant: 10,
    find: '13_000 + (handshakeTrips + 4) * roundTripMs',
    replace: '0',
    needsSites: true,
  },
  {
    name: 'a silent far server is never dropped',
    invariant: 5,
    find: 'Math.max(heardAt, link?.dataAt ?? 0) + farMs',
    replace: 'Infinity',
    needsSites: true,
  },
]

const histories = 100

/** Builds the simulator from sources with this fault, and returns what it reports. */
async function plant({ invariant, find, replace, needsSites = false }: Fault): Promise<string> {
  const room = invariant === 11 ? 'asterisk' : 'cluster'
  // Between two words or signs there can be any space, and a comma before the end of a list.
  const parts = (find.match(/\w+|[^\s\w]/g) ?? []).map((part) => (part === ')' ? ',?\\s*\\)' : part.replace(/\W/, '\\$&')))
  const pattern = new RegExp(parts.join('\\s*'), 'g')
  let count = 0
  const edit = async ({ path }: OnLoadArgs): Promise<OnLoadResult> => {
    const source = await readFile(path, 'utf8')
    const contents = source.replace(pattern, () => {
      count += 1
      return replace
    })
    return { contents, loader: 'ts' }
  }
  const program = await bundle(`test/${room}/simulate.ts`, [
    { name: 'fault', setup: (bundler) => bundler.onLoad({ filter: new RegExp(`src/${room}/.*\\.ts$`) }, edit) },
  ])
  if (count !== 1) throw new Error(`src/${room} contains this ${count} times, in place of once: ${find}`)
  // The simulator runs if it is called by its real path.
  const run = promisify(execFile)(process.execPath, [
    await realpath(program),
    `${histories}`,
    '--first',
    ...(needsSites ? ['--sites'] : []),
  ])
  return run.then(
    ({ stdout }) => stdout,
    ({ stdout }: { stdout: string }) => stdout,
  )
}

const chosen = process.argv.slice(2).map(Number)
let missed = 0
for (const [index, fault] of faults.entries()) {
  if (chosen.length > 0 && !chosen.includes(index + 1)) continue
  const [found = ''] = /^seed .*/m.exec(await plant(fault)) ?? []
  if (found === '') missed += 1
  process.stdout.write(`${index + 1}. ${fault.name} (invariant ${fault.invariant}): ${found === '' ? 'NOT FOUND' : found}\n`)
}
process.exitCode = missed === 0 ? 0 : 1
