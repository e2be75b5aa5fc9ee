/**
 * Lets a channel _adopt_ the rule that other members describe, instead of having one of its own.
 * Such a channel can never differ from the cluster, and follows when the cluster changes its rule.
 */
import { reducerOf, type AnyChannel, type ChannelRole } from './channel.ts'

/** What a member says about how it combines the entries of a channel. */
export interface ChannelRule {
  /** The channel's `rule` option, or else the name of its reducer. It must be equal on all nodes. */
  readonly rule: string
  /** The name of a built-in reducer, or `custom` for any other. Absent for a profile's channels. */
  readonly reducer?: string
  /**
   * Whether all keys are lasting, or none. Absent if only some keys are lasting, and for a profile's
   * channels.
   */
  readonly lasting?: boolean
}

export interface DescribedChannel extends ChannelRole, ChannelRule {
  /** Set if the member has only adopted the rule. */
  readonly isAdopted?: boolean
}

/** Builds a channel for a rule. `hasLastingWrite` is for a rule that does not say what is lasting. */
type DefineForRule = (rule: ChannelRule, hasLastingWrite: (key: string) => boolean) => AnyChannel

export class AdoptedRule {
  /**
   * Whether the node knows a lasting write of a key. `LastingValues` supplies this function, which
   * only reads. An event cannot replace it, because the reducer needs the answer for the first entry.
   */
  hasLastingWrite: (key: string) => boolean = () => false
  #current: ChannelRule
  #definition: AnyChannel

  constructor(
    private readonly define: DefineForRule,
    initialRule: ChannelRule,
  ) {
    this.#current = initialRule
    this.#definition = this.#createDefinition()
  }

  get current(): ChannelRule {
    return this.#current
  }

  /** Returns a channel whose reducer and lasting keys always follow the current rule. */
  createChannel(): AdoptingChannel {
    return {
      ...this.#definition,
      reducer: (key) => reducerOf(this.#definition, key),
      lasting: (key) => {
        const { lasting = false } = this.#definition
        return typeof lasting === 'function' ? lasting(key) : lasting
      },
      adoptedRule: this,
    }
  }

  /**
   * Chooses a rule from what the live members describe for this channel, and returns whether the
   * rule has changed. A rule outlives the members that own it, because adopters pass it on.
   */
  update(roles: readonly DescribedChannel[]): boolean {
    const ownedRoles = roles.filter(({ isAdopted }) => isAdopted !== true)
    const publishedRoles = ownedRoles.filter(({ publish }) => publish)
    const sources = [publishedRoles, ownedRoles].find(({ length }) => length > 0)
    const rule = (sources ?? [this.#current, ...roles]).map(toChannelRule).reduce(longerOf)
    if (JSON.stringify(rule) === JSON.stringify(this.#current)) return false

    this.#current = rule
    this.#definition = this.#createDefinition()
    return true
  }

  #createDefinition(): AnyChannel {
    return this.define(this.#current, (key) => this.hasLastingWrite(key))
  }
}

type AdoptingChannel = AnyChannel & { readonly adoptedRule: AdoptedRule }

/** Returns undefined if the channel has a rule of its own. */
export const adoptedRuleOf = (channel: AnyChannel): AdoptedRule | undefined =>
  (channel as Partial<AdoptingChannel>).adoptedRule

const toChannelRule = ({ rule, reducer, lasting }: ChannelRule): ChannelRule => ({
  rule,
  ...(reducer !== undefined && { reducer }),
  ...(lasting !== undefined && { lasting }),
})

/**
 * Of rules that differ, all adopters must choose the same. The longer one has more patterns, or
 * comes from a release that says more.
 */
function longerOf(a: ChannelRule, b: ChannelRule): ChannelRule {
  const textOfA = JSON.stringify(a)
  const textOfB = JSON.stringify(b)
  if (textOfA.length !== textOfB.length) return textOfA.length > textOfB.length ? a : b
  return textOfA < textOfB ? a : b
}
