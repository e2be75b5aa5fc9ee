/** The dialog that opens when the user clicks a person's lamp. It lists her devices. */
import type { JSX } from 'preact'
import { formatShortTime, stateLabelOf } from '../format.ts'
import type { LiveCluster } from '../data/live-cluster.ts'
import { DisplayName, IsolatedText, Notes, StateIcon } from '../marks.tsx'
import { statusesOf } from '../person-status.ts'
import type { KeyState } from '../data/state-store.ts'
import { Dialog } from './dialog.tsx'

interface PersonDialogProps {
  readonly number: string
  readonly live: LiveCluster
  readonly onChoose: (device: string) => void
  readonly onClose: () => void
}

const classOf = ({ lastKnownAt }: KeyState): string => (lastKnownAt === undefined ? '' : 'past')

const describeLampState = ({ value, lastKnownAt: time }: KeyState): string =>
  stateLabelOf(value) + (time === undefined ? '' : `, last known at ${formatShortTime(time)}`)

export function PersonDialog({ number, live, onChoose, onClose }: PersonDialogProps): JSX.Element {
  const people = live.phoneBook.people.filter((person) => person.number === number)
  const [status] = statusesOf(people, live.states)
  if (status === undefined) {
    return (
      <Dialog id="person" title={<IsolatedText>{number}</IsolatedText>} onClose={onClose}>
        <p class="rule">This extension no longer has a name or a device.</p>
      </Dialog>
    )
  }

  const { person, lampState, notes } = status
  const otherDevices = person.devices.filter((device) => !person.hintDevices.includes(device))
  const title = (
    <div class={classOf(lampState)}>
      <StateIcon state={lampState.value} />
      <span>
        <DisplayName name={person.name} />
        <small>
          <IsolatedText>{number}</IsolatedText> · {describeLampState(lampState)}{' '}
          <Notes notes={notes} />
        </small>
      </span>
    </div>
  )
  return (
    <Dialog id="person" title={title} onClose={onClose}>
      <DeviceList
        heading="Combined in this lamp"
        devices={person.hintDevices}
        live={live}
        onChoose={onChoose}
      />
      <DeviceList heading="Other devices" devices={otherDevices} live={live} onChoose={onChoose} />
    </Dialog>
  )
}

interface DeviceListProps extends Pick<PersonDialogProps, 'live' | 'onChoose'> {
  readonly heading: string
  readonly devices: readonly string[]
}

function DeviceList({ heading, devices, live, onChoose }: DeviceListProps): JSX.Element | null {
  if (devices.length === 0) return null
  return (
    <>
      <h3>{heading}</h3>
      <ul>
        {devices.map((device) => {
          const lampState = live.states.lampStateOf(device)!
          return (
            <li key={device} class={classOf(lampState)}>
              <StateIcon state={lampState.value} />
              <button type="button" class="link" onClick={() => onChoose(device)}>
                <IsolatedText>{device}</IsolatedText>
              </button>{' '}
              <span>{describeLampState(lampState)}</span>
            </li>
          )
        })}
      </ul>
    </>
  )
}
