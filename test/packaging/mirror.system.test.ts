import { describe, expect, test, vi } from 'vitest'
import { hasPrerequisites, makeTempDirectory } from '../support/machine.ts'
import { debianWithAsterisk } from '../support/pbx/debian-roots.ts'

const emptyMirror = `file://${makeTempDirectory()}`

describe.runIf(hasPrerequisites('root', 'mmdebstrap'))('the Debian system with Asterisk', () => {
  test('comes from ASTERISK_MIRROR, which the error names if the release is missing', async (t) => {
    vi.stubEnv('ASTERISK_MIRROR', emptyMirror)
    t.onTestFinished(() => void vi.unstubAllEnvs())

    // No test uses Debian 10, so it is never in the cache.
    await expect(debianWithAsterisk('buster')).rejects.toMatchObject({
      message: expect.stringContaining(`from ${emptyMirror}: set ASTERISK_MIRROR`),
      cause: { stderr: expect.stringContaining(emptyMirror.replace('//', '')) },
    })
  })
})
