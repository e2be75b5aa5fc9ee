/**
 * The package version. It is duplicated from `package.json` so that it is still available when an
 * application bundles this library. A test checks that the two match.
 */
export const version = '5.0.0'
