/**
 * The version in `package.json`, for programs that bundle this library too. A test compares both.
 */
export const version = '0.8.0'
