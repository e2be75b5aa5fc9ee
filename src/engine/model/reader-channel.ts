/**
 * Defines a _reader's channel_, with which a node reads an application's channel without having its
 * definition. The channel accepts every value, and adopts the rule of the publishers.
 */
import { AdoptedRule, type ChannelRule } from './adopted-rule.ts'
import { defineChannel, reducerOf, type AnyChannel } from './channel.ts'
import {
  latestReducer,
  maxReducer,
  minReducer,
  sumReducer,
  unionReducer,
  type Reducer,
} from './reducer.ts'

const builtInReducers: readonly Reducer<any>[] = [
  latestReducer(),
  sumReducer,
  minReducer,
  maxReducer,
  unionReducer,
]

export const customReducerExplanation =
  'The application combines the entries with its own reducer, which only it can run.'

/** Stands in for a reducer whose code only the application has. */
const customReducer: Reducer<unknown> = {
  name: 'custom',
  reduce: () => undefined,
  explain: () => customReducerExplanation,
}

const acceptsAnyValue = (value: unknown): value is unknown => value !== undefined

/** Returns what a reader needs to know about an application's channel, besides its `rule`. */
export function describeForReaders(channel: AnyChannel): Omit<ChannelRule, 'rule'> {
  const { reducer, lasting = false } = channel
  return {
    reducer: (builtInReducers.find((builtIn) => builtIn === reducer) ?? customReducer).name,
    ...(typeof lasting === 'boolean' && { lasting }),
  }
}

/** Throws `invalid-argument` if the name is not that of a channel. */
export function defineReaderChannel(name: string): AnyChannel {
  const define = (rule: ChannelRule, hasLastingWrite: (key: string) => boolean): AnyChannel => {
    const isLasting = (key: string): boolean => rule.lasting ?? hasLastingWrite(key)
    const reducerName = rule.reducer ?? rule.rule
    const reducer = builtInReducers.find((builtIn) => builtIn.name === reducerName) ?? customReducer
    return defineChannel({
      name,
      value: acceptsAnyValue,
      // A lasting key has only one entry, so there is nothing to combine.
      reducer: (key) => (isLasting(key) ? latestReducer() : reducer),
      lasting: isLasting,
      // A reader saves nothing. With `false`, the node would also distrust the store of its other
      // channels after a restart.
      persistent: () => false,
    })
  }
  return new AdoptedRule(define, { rule: '' }).createChannel()
}

export const isReaderChannel = ({ value }: AnyChannel): boolean => value === acceptsAnyValue

/** Whether a key has no cluster state on this node, because only the application can compute it. */
export const isUncombined = (channel: AnyChannel, key: string): boolean =>
  isReaderChannel(channel) && reducerOf(channel, key) === customReducer
