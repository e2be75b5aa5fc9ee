import { test } from 'vitest'
import { expectDropWithLittleTraffic } from '../cluster/membership/silent-server.ts'

test.for([100, 200] as const)(
  '%s servers drop a silent one within 3 s, and need little traffic',
  { timeout: 600_000 },
  expectDropWithLittleTraffic,
)
