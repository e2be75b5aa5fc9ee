/** `packaging/generated-key.system.test.ts` tests real clones of a machine. */
import { existsSync, mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { generatedTokenFileIn, generateTokenFile } from '../../../src/app/api/token.ts'
import { discardClonedToken, readMacAddresses } from '../../../src/app/daemon/cloned-token.ts'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const directory = makeTempDirectory()
const [a, b, c] = ['02:00:00:00:00:0a', '02:00:00:00:00:0b', '02:00:00:00:00:0c']
const d = '02:00:00:00:00:0d'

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

    for (const macs of macsAtEachStart) {
      discardClonedToken(data, { active: macs, installed: macs }, silentLog)
    }

    expect(existsSync(generatedTokenFileIn(data))).toBe(stays)
  })

  test('stays if the machine boots before its switch, and a bridge has a new address', () => {
    const data = mkdtempSync(join(directory, 'data-'))
    generateTokenFile(generatedTokenFileIn(data))

    discardClonedToken(data, { active: [a, b], installed: [a, b] }, silentLog)
    discardClonedToken(data, { active: [c], installed: [a, c] }, silentLog)
    discardClonedToken(data, { active: [a, d], installed: [a, d] }, silentLog)

    expect(existsSync(generatedTokenFileIn(data))).toBe(true)
  })

  test('is discarded on a machine that shares only the address of an unused interface', () => {
    const data = mkdtempSync(join(directory, 'data-'))
    generateTokenFile(generatedTokenFileIn(data))

    discardClonedToken(data, { active: [a], installed: [a, d] }, silentLog)
    discardClonedToken(data, { active: [b], installed: [b, d] }, silentLog)

    expect(existsSync(generatedTokenFileIn(data))).toBe(false)
  })
})

test.runIf(existsSync('/sys/class/net/lo'))('the installed interfaces are read from Linux', () => {
  expect(readMacAddresses().installed).toContain('00:00:00:00:00:00')
})
