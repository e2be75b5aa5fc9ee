/** Gives a test file only the CPU time that tests with real servers leave idle. */
import { getPriority, setPriority } from 'node:os'

setPriority(Math.max(getPriority(), 15))
