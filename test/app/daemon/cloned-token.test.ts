/** `packaging/generated-key.system.test.ts` tests real clones of a machine. */
import { existsSync, mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { generatedTokenFileIn, generateTokenFile } from '../../../src/app/api/token.ts'
import { discardClonedToken } from '../../../src/app/daemon/cloned-token.ts'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const directory = makeTempDirectory()
const [a, b, c] = ['02:00:00:00:00:0a', '02:00:00:00:00:0b', '02:00:00:00:00:0c']

describe('the generated token', () => {
  test.for<[string, string[][], boolean]>([
    ['is discarded on another machine', [[a, b], [c]], false],
    ['is discarded on another machine whose network came up late', [[a], [], [c]], false],
    ['stays at the first start after an upgrade', [[a]], true],
    ['stays while the network is down', [[a], [], [a]], true],
    ['stays while interfaces come and go', [[a], [b, a], [b], [c, b]], true],
  ])('%s', ([, macsAtEachStart, stays]) => {
    const data = mkdtempSync(join(directory, 'data-'))
    generateTokenFile(generatedTokenFileIn(data))

    for (const macs of macsAtEachStart) discardClonedToken(data, macs, silentLog)

    expect(existsSync(generatedTokenFileIn(data))).toBe(stays)
  })
})
