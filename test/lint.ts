/**
 * Implements `npm run lint`. Arguments select linters, as in `npm run lint -- imports`. One that
 * fails does not stop the others.
 */
import { execSync } from 'node:child_process'

const options = { stdio: 'inherit' } as const

const linters: Record<string, () => unknown> = {
  code: () => execSync('oxlint --type-aware --deny-warnings', options),
  format: () => execSync('oxfmt --check', options),
  imports: () => execSync('depcruise src bench test', options),
  unused: () => execSync('knip', options),
  package: () => execSync('publint && attw --pack --profile esm-only', options),
}

/** The check of the npm package runs only on request, because it rebuilds `dist`. */
const defaults = Object.keys(linters).filter((name) => name !== 'package')
const names = process.argv.length > 2 ? process.argv.slice(2) : defaults

if (!names.every((name) => Object.hasOwn(linters, name))) {
  process.stderr.write(`usage: npm run lint -- [${Object.keys(linters).join('|')}]...\n`)
  process.exit(2)
}

for (const name of names) {
  try {
    linters[name]!()
  } catch {
    process.stderr.write(`Failed. Repeat it with: npm run lint -- ${name}\n`)
    process.exitCode = 1
  }
}
