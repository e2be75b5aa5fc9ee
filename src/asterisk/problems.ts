/** The rules for the conditions of Asterisk, here and on other servers. The node reports them. */
import type { Node } from '../cluster/node.ts'
import type { MemberView } from '../cluster/views.ts'
import type { Symptom } from '../model/condition.ts'

/** The remedies for problems whose cause the node cannot see. */
export const setupAdvice = 'To check its configuration, run "lampfield asterisk setup".'
const startAdvice = 'Start Asterisk. If it is running, run "lampfield asterisk status" as root.'

/**
 * The problems behind the alarm `asterisk`. The manual lists them from this table. The remedy is
 * used unless the code that raises a problem knows a more specific one.
 */
export const problemKinds = {
  'no-response': {
    meaning: 'Asterisk does not answer.',
    remedy: startAdvice,
  },
  'no-reports': {
    meaning: 'Asterisk accepts states, but reports none.',
    remedy: setupAdvice,
  },
  'asterisk-devicestate-refused': {
    meaning: 'Asterisk refuses the device states of this node. The message has the SIP status.',
    remedy:
      'Run "lampfield asterisk setup". For 401, compare username and password in lampfield.conf with the auth section of Asterisk. For 489, load res_pjsip_publish_asterisk.so.',
  },
  'asterisk-mwi-refused': {
    meaning: 'Asterisk refuses the message counts of this node.',
    remedy: 'Proceed as for refused device states.',
  },
  'entity-conflict': {
    meaning: 'Asterisk and this node have different entity IDs, so they exchange no states.',
    remedy:
      'Remove entity_id from lampfield.conf, or set the same ID as entityid in asterisk.conf and restart Asterisk.',
  },
  journal: {
    meaning: 'The node cannot record what it sent to Asterisk, so lamps may stay on after a crash.',
    remedy: 'Check the disk of its data directory.',
  },
  'no-dialplan': {
    meaning: 'The dialplan for the setting follow does not answer.',
    remedy: 'Run "lampfield asterisk setup".',
  },
  'astdb-mismatch': {
    meaning:
      'A do-not-disturb or forwarding key in AstDB differs from its lamp or from the cluster.',
    remedy:
      'For a wrong lamp, run the command in the message. If the value has characters other than digits, letters, +, * and #, change it. If Asterisk does not write the key, see its log.',
  },
  'insecure-feature': {
    meaning:
      'Call forwarding is not replicated, because a cluster key or a SIP password is missing.',
    remedy: 'If there is no key, run "lampfield invite". Then run "lampfield asterisk setup".',
  },
} as const

export type ProblemKind = keyof typeof problemKinds
export type Problem = Pick<Symptom, 'message' | 'remedy' | 'severity'>

/** A message as the setup prints it, which has just talked to Asterisk. */
export const withoutAdvice = (sentence: string): string =>
  sentence.replace(` ${setupAdvice}`, '').replace(` ${startAdvice}`, '')

/** What is wrong between a node and its Asterisk. */
export class Problems {
  readonly #current = new Map<ProblemKind, Problem>()

  constructor(private readonly node: Node) {}

  /** Each message is listed once, because both links usually have the same problem. */
  symptoms(): Symptom[] {
    const byMessage = new Map<string, Symptom>()
    for (const [subject, problem] of this.#current) {
      if (byMessage.has(problem.message)) continue
      if (subject === 'no-response' && hasActivePartner(this.node)) continue
      const { remedy } = problemKinds[subject]
      byMessage.set(problem.message, { kind: 'asterisk', subject, remedy, ...problem })
    }
    return [...byMessage.values()]
  }

  has(kind: ProblemKind): boolean {
    return this.#current.has(kind)
  }

  raise(kind: ProblemKind, problem: Problem): void {
    if (!this.#current.has(kind)) this.#notify()
    this.#current.set(kind, problem)
  }

  clear(kind: ProblemKind): void {
    if (this.#current.delete(kind)) this.#notify()
  }

  #notify(): void {
    if (this.node.status === 'running') this.node.monitor.updateSoon()
  }
}

/** The other servers on which Asterisk is stopped, and for which no partner has taken over. */
export function* remoteProblems(node: Node): Generator<Symptom> {
  const others = node.members().filter((member) => isLive(member) && member.entity !== node.entity)
  for (const member of others) {
    const { name, entity } = member
    const state = asteriskOf(member)
    if (state === 'connected' || state === 'none') continue

    const partners = others.filter((other) => other !== member && other.entity === entity)
    if (partners.some(mayBeActive)) continue

    const about = {
      kind: 'remote-asterisk',
      subject: `${name} ${entity}`,
      entity,
      server: name,
    } as const
    // A restart of that node does not end the alarm.
    if (state === 'silent' || node.monitor.isRaised(about)) {
      yield { ...about, message: `Asterisk on ${name} does not respond.` }
    } else if (state === 'booting') {
      yield { ...about, severity: 'note', message: `Asterisk on ${name} has not started yet.` }
    }
  }
}

/** Whether Asterisk runs on the other server of a standby pair, also while its node restarts. */
export function hasActivePartner(node: Node): boolean {
  const isActivePartner = (member: MemberView): boolean =>
    member.entity === node.entity && isLive(member) && mayBeActive(member)
  return node.status === 'running' && node.members().some(isActivePartner)
}

const isLive = ({ status }: MemberView): boolean => status === 'alive' || status === 'suspect'

const mayBeActive = (member: MemberView): boolean =>
  ['connected', 'unknown'].includes(asteriskOf(member))

/** The state is `unknown` until a daemon has finished its start, and `none` without a bridge. */
type AsteriskState = 'connected' | 'booting' | 'silent' | 'none' | 'unknown'

function asteriskOf({ facts }: MemberView): AsteriskState {
  const { asterisk, booting } = facts
  if (asterisk === undefined) return Object.keys(facts).length === 0 ? 'unknown' : 'none'
  if (asterisk !== 'silent') return 'connected'
  return booting === undefined ? 'silent' : 'booting'
}
