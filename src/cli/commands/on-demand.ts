/**
 * The code that only a few commands need. They load it with `import()`, so that commands such as
 * `get`, which scripts call in loops, do not compile it.
 *
 * Add exports here instead of importing another module dynamically. The bundler splits the shared
 * code once more for each such module, and every command pays for each file that it has to load.
 */
export { formatPjsipConf } from '../../asterisk/link/pjsip-conf.ts'
export { findStartErrors } from '../../daemon/start-checks.ts'
export { formatCsv } from '../import/csv.ts'
export { formatFamilyCaseHint, readImportFile } from '../import/import-file.ts'
export { invite, join } from '../../setup/join/join.ts'
export { setUpAsterisk } from '../../setup/asterisk/setup.ts'
export { readAsteriskStatus, findSetupAdvice } from '../../setup/asterisk/status.ts'
export { writePackageFiles } from './package-files.ts'
