/**
 * The inclusive range of feature levels that this version supports.
 *
 * Feature levels make rolling upgrades safe. Every node advertises its range, and the cluster can
 * finalize only a level that all of them support. Until then, any node can go back to the previous
 * version. Afterwards, a node that does not support the level refuses to run.
 *
 * To add a record, format or request field that a released version would misread, raise
 * `maxFeatureLevel`, and use the addition only once the metadata's `featureLevel` has reached it.
 */
export const featureLevels = { minFeatureLevel: 1, maxFeatureLevel: 2 } as const;

/** Whether a cluster at this level may use the formats and messages that version 0.1.0 would misread. */
export function hasLevel2(featureLevel: number): boolean {
  return featureLevel >= 2;
}
