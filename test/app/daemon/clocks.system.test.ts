import { spawn } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { cli } from '../../support/cli.ts'
import { Lan } from '../../support/lan.ts'
import { atFullLevel } from '../../support/level.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { until } from '../../support/wait.ts'
import { bareEnv } from '../../support/home.ts'

const directory = makeTempDirectory()
const program = await bundle('src/app/cli/main.ts')

/**
 * Returns a command prefix that runs a program with its wall clock ahead by `minutes`.
 *
 * It preloads libfaketime directly, because the `faketime` wrapper does not forward signals. The
 * program gets a private /dev/shm, because a killed process leaves a semaphore there that makes a
 * later `faketime` with the same process ID fail.
 */
function clockAhead(minutes: number): string[] {
  const script = `set -e
    mount -t tmpfs tmpfs /dev/shm
    library=$(faketime -m now printenv LD_PRELOAD)
    export LD_PRELOAD="$library" FAKETIME=+${minutes}m FAKETIME_DONT_FAKE_MONOTONIC=1
    exec "$@"`
  return ['unshare', '--mount', 'sh', '-c', script, 'sh']
}

describe('lasting values of real daemons', () => {
  test.runIf(hasPrerequisites('root', 'ip', 'faketime')).for([...atFullLevel(0), 10])(
    'follow the last write, with a clock that is %i minutes ahead',
    async (minutes, t) => {
      const lan = new Lan(t, 3)
      const [conf, hook] = [join(directory, 'lampfield.conf'), join(directory, 'hook')]
      writeFileSync(hook, '#!/bin/sh\necho "$3>$4" >> "$LAMPFIELD_DATA_DIR.hooks"\n', {
        mode: 0o755,
      })
      writeFileSync(
        conf,
        `[reducers]\nlatest = Custom:night*\n[hooks]\non_change = ${hook}\npattern = Custom:*\n`,
      )
      const dataDirectoryOf = (name: string): string => join(directory, `${name}${minutes}`)
      const [first] = ['a', 'b', 'c'].map((name, index) => {
        const start = [
          ...clockAhead(name === 'a' ? minutes : 0),
          process.execPath,
          program,
          'start',
          '--config',
          conf,
          '--name',
          name,
          '--data-dir',
          dataDirectoryOf(name),
        ]
        const child = spawn('ip', ['netns', 'exec', lan.hosts[index]!, ...start], {
          stdio: 'ignore',
          env: bareEnv(),
        })
        t.onTestFinished(() => void child.kill('SIGKILL'))
        return child
      })
      const runOn = async (name: string, command: string): Promise<string> =>
        (await cli([...command.split(' '), '--data-dir', dataDirectoryOf(name)])).out
      const setStateAndMailbox = async (
        name: string,
        state: string,
        messages: number,
      ): Promise<void> => {
        await runOn(name, `set Custom:night ${state}`)
        await runOn(name, `mwi set 200@default ${messages}`)
      }
      const expectShown = async (
        names: readonly string[],
        state: string,
        messages: number,
      ): Promise<void> => {
        for (const name of names) {
          await expect.poll(() => runOn(name, 'get Custom:night')).toBe(`${state}\n`)
          await expect
            .poll(() => runOn(name, 'mwi get 200@default'))
            .toBe(`${messages} new, 0 old\n`)
        }
      }
      const untilFirstServerIs = async (status: string): Promise<void> => {
        for (const name of ['b', 'c']) {
          await until(async () => new RegExp(`\\ba +${status}`).test(await runOn(name, 'members')))
        }
      }

      await untilFirstServerIs('alive')
      await until(async () => (await runOn('a', 'members')) !== '')
      expect(/The clock of a .* is 10 minutes ahead/.test(await runOn('b', 'check'))).toBe(
        minutes > 0,
      )
      await setStateAndMailbox('a', 'INUSE', 2)
      await expectShown(['b', 'c'], 'INUSE', 2)
      lan.unplug(lan.hosts[0]!)
      await untilFirstServerIs('dead')
      await setStateAndMailbox('b', 'NOT_INUSE', 0)
      lan.plug(lan.hosts[0]!)
      await untilFirstServerIs('alive')
      await expectShown(['a', 'b', 'c'], 'NOT_INUSE', 0)

      await setStateAndMailbox('a', 'INUSE', 1)
      await expectShown(['b', 'c'], 'INUSE', 1)
      first!.kill('SIGKILL')
      await untilFirstServerIs('dead')
      await expectShown(['b', 'c'], 'INUSE', 1)
      const hookCalls = (): string[] =>
        readFileSync(`${dataDirectoryOf('b')}.hooks`, 'utf8')
          .trim()
          .split('\n')
      await expect.poll(hookCalls).toEqual(['>INUSE', 'INUSE>NOT_INUSE', 'NOT_INUSE>INUSE'])
      await setStateAndMailbox('c', 'NOT_INUSE', 0)
      await expectShown(['b', 'c'], 'NOT_INUSE', 0)
    },
  )
})
