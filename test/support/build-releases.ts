/** Installs and builds the earlier releases before the tests that need them. */
import { bundleRevision } from './bundle.ts'
import { revisions } from './releases.ts'

for (const revision of Object.values(revisions)) await bundleRevision(revision, 'index')
