/** The reducers of device states and of mailboxes. */
import { createLatestReducer, valuesOf, type Reducer } from '../../engine/model/reducer.ts'
import { combineDeviceStates, type DeviceState } from './device-state.ts'
import type { MailboxCounts } from './mailbox.ts'

/** Combines device states using Asterisk's aggregation rules. */
export const deviceStateReducer: Reducer<DeviceState> = {
  name: 'asterisk',
  reduce: (entries) =>
    entries.length === 1 ? entries[0].value : combineDeviceStates(valuesOf(entries)),
  explain(entries) {
    const states = new Set(valuesOf(entries))
    const result = combineDeviceStates(states)
    if (entries.length === 1) return 'Only one server reports it.'
    if (states.size === 1) return `All ${entries.length} servers that report it say ${result}.`
    if (states.has(result)) {
      return `${result} has the highest precedence of ${[...states].join(', ')}.`
    }
    return 'One server reports RINGING and another one reports that the device is in use: this gives RINGINUSE.'
  },
  // RINGINUSE can also result from a call on one server and a ringing phone on another.
  causeOf: (result) => (result === 'RINGINUSE' ? 'RINGING' : undefined),
}

/**
 * Picks the most recently reported message counts for a mailbox, as Asterisk does. Timestamps can
 * tie when several servers report a mailbox for the first time. A tie goes to the report with more
 * new messages, and then to the report with more old messages.
 */
export const mailboxReducer: Reducer<MailboxCounts> = createLatestReducer(
  (a, b) => a.newMessages - b.newMessages || a.oldMessages - b.oldMessages,
)
