/**
 * Re-exports the code that only a few commands need, to be loaded lazily with `import()`. Frequent
 * commands such as `get`, which scripts call in loops, then spend no time compiling that code.
 *
 * Add new exports here instead of importing another module dynamically. Each dynamically imported
 * module makes the bundler split the shared code into more files, and every extra file slows down
 * the start of all commands.
 */
export { findUnwritableSettings, formatPjsipConf } from '../../../pbx/bridge/link/pjsip-conf.ts'
export { copyDataDirectory } from '../../../engine/storage/live-copy.ts'
export { findMoveProblems, findStartErrors } from '../../daemon/start-checks.ts'
export { formatCsv } from '../import/csv.ts'
export { formatFamilyCaseHint, readImportFile } from '../import/import-file.ts'
export { invite, join } from '../../setup/join/join.ts'
export { setUpAsterisk } from '../../setup/asterisk/setup.ts'
export { readAsteriskStatus, findSetupAdvice } from '../../setup/asterisk/status.ts'
export { writePackageFiles } from './package-files.ts'
