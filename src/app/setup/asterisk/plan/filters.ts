/**
 * Plans the filters that a first `lampfield asterisk setup` takes over from the SIP publications of
 * pjsip.conf. Later runs keep those lines, because the migration removes the publications.
 */
import { messageOf } from '../../../../engine/model/error.ts'
import type { AsteriskSettings } from '../../../../pbx/bridge/settings.ts'
import { parseRegex } from '../../../daemon/configuration/value-parsers.ts'
import { CommandError } from '../../../user-io/command-error.ts'
import { filterFields, translateFilters, type FilterSetting } from '../check/publication-filters.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { Pbx } from '../inspect/pbx.ts'
import { findDirectPublications } from '../inspect/publications.ts'
import type { NodeSetting } from './node-settings.ts'

export interface FilterPlan {
  readonly settings: Pick<AsteriskSettings, (typeof filterFields)[FilterSetting]>
  readonly nodeSettings: readonly NodeSetting[]
}

export function planFilters(pbx: Pbx, nodeConf: NodeConf): FilterPlan {
  const commonFilters = nodeConf.isSetUp ? undefined : findCommonFilters(pbx, nodeConf)
  const filters = Object.entries(filterFields).flatMap(([key, field]) => {
    const pattern = commonFilters?.get(key) ?? nodeConf.generatedValueOf(key)
    const isManual = nodeConf.manualSourceOf(key) !== undefined
    return pattern === undefined || isManual ? [] : { key, field, pattern }
  })

  return {
    settings: Object.fromEntries(
      filters.map(({ key, field, pattern }) => [field, parseFilter(key, pattern)]),
    ),
    nodeSettings: filters.map(({ key, pattern }) => [key, pattern]),
  }
}

/** Asterisk accepts a few regular expressions that JavaScript does not, such as `a**`. */
function parseFilter(key: string, pattern: string): RegExp {
  try {
    return parseRegex(pattern)
  } catch (cause) {
    const remedy = `set ${key} in lampfield.conf yourself`
    throw new CommandError(
      `a filter in pjsip.conf cannot be kept (${messageOf(cause)}): ${remedy}`,
      { cause },
    )
  }
}

/** Returns the filters that are known to be the same for all peers, by the name of their setting. */
function findCommonFilters(pbx: Pbx, nodeConf: NodeConf): Map<string, string | undefined> {
  const publications = findDirectPublications(pbx, nodeConf.settings.name)
  const filters = publications.isComplete ? translateFilters(publications) : []
  return new Map(
    filters
      .filter(({ differsByPeer }) => !differsByPeer)
      .map(({ setting, pattern }) => [setting, pattern]),
  )
}
