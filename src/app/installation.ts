/** Where this copy of Lampfield is installed. */
import { fileURLToPath } from 'node:url'

/** The relative path is the same from `src/app` and from the bundle in `dist/cli`. */
export const installationRoot: string = fileURLToPath(new URL('../..', import.meta.url))
