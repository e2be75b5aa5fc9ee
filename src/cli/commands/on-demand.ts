/**
 * The code that only a few commands need. They load it with `import()`, so that commands such as
 * `get`, which scripts call in loops, do not compile it.
 *
 * Add exports here instead of importing another module dynamically. The bundler splits the shared
 * code once more for each such module, and every command pays for each file that it has to load.
 */
export { pjsipConf } from '../../asterisk/link/pjsip-conf.ts'
export { startFaults } from '../daemon/start-checks.ts'
export { csvOf } from '../import/csv.ts'
export { familyHint, readImportFile } from '../import/import-file.ts'
export { invite, join } from '../join/join.ts'
export { setUpAsterisk } from '../setup/setup.ts'
export { asteriskStatus, setupAdvice } from '../setup/status.ts'
export { writePackageFiles } from './package-files.ts'
