/** Installs and builds all earlier releases ahead of time, for the tests that run them. */
import { bundleRevision } from './bundle.ts'
import { revisions } from './releases.ts'

for (const revision of Object.values(revisions)) await bundleRevision(revision, 'index')
