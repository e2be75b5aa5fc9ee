/**
 * On Windows, the daemon and its commands run for trying Lampfield and for development, but not as
 * a service. The callers of this function are the places in which they differ there.
 */
export const isWindows = (): boolean => process.platform === 'win32'
