/**
 * Gives each test run a temporary home directory, because a node without a cluster key generates one
 * at home. All nodes of a run share that key. A process without `HOME` would find the real home in
 * the password database, so start every child with `bareEnv`, or with the whole environment.
 */
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { defaultKeyFileName, readDefaultKeys } from '../../src/engine/network/default-key.ts'

/** Returns the environment for a child that must not see the settings of whoever runs the tests. */
export const bareEnv = (): NodeJS.ProcessEnv => ({
  PATH: process.env['PATH'],
  HOME: process.env['HOME'],
  // `.ci/run` sets this, which saves a third of the CPU time of a daemon's start.
  NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'],
})

/** Returns the path of the run's default key, for an earlier release that does not look there. */
export function sharedKeyFile(): string {
  const file = join(homedir(), defaultKeyFileName)
  readDefaultKeys(file)
  return file
}

/** Vitest's global setup. Its workers inherit the environment. */
export function setup(): () => void {
  // Vitest calls this for each project too.
  if (process.env['TEST_HOME'] === homedir()) return () => {}

  // The tools that tests run keep their settings and caches.
  process.env['XDG_CACHE_HOME'] ??= join(homedir(), '.cache')
  process.env['GIT_CONFIG_GLOBAL'] ??= join(homedir(), '.gitconfig')
  process.env['npm_config_userconfig'] ??= join(homedir(), '.npmrc')
  process.env['npm_config_cache'] ??= join(homedir(), '.npm')

  const realKeyFile = join(homedir(), defaultKeyFileName)
  const hadRealKey = existsSync(realKeyFile)

  const home = mkdtempSync(join(tmpdir(), 'lampfield-home-'))
  for (const name of ['TEST_HOME', 'HOME', 'USERPROFILE']) process.env[name] = home

  return () => {
    rmSync(home, { recursive: true })
    if (hadRealKey || !existsSync(realKeyFile)) return

    process.stderr.write(`A test has created ${realKeyFile}: start its processes with bareEnv()\n`)
    process.exitCode = 1
  }
}
