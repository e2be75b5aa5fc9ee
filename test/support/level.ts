/**
 * Whether the tests run at the full level, as `.ci/run full` does. That level adds tests which only
 * repeat another test with more seeds, more servers or other releases.
 */
export const isFullLevel: boolean = process.env['TEST_LEVEL'] === 'full'
