/** Tests and suites that only the full level runs. The gate's report does not list them. */
import { describe, test } from 'vitest'
import { isFullLevel } from './level.ts'

/** Accepts any call or chain of calls, such as `.for(cases)(name, body)`, and declares nothing. */
const omitted: unknown = new Proxy(() => {}, { get: () => omitted, apply: () => omitted })

export const fullTest: typeof test = isFullLevel ? test : (omitted as typeof test)

export const fullDescribe: typeof describe = isFullLevel ? describe : (omitted as typeof describe)
