import { HighwaterError } from '../errors.ts';

/**
 * The inclusive range of feature levels that this version supports.
 *
 * Feature levels make rolling upgrades safe. Every node advertises its range, and the cluster can
 * finalize only a level that all of them support. Until then, any node can go back to the previous
 * version. Afterwards, a node that does not support the level refuses to run.
 *
 * To add a record, format or request field that a released version would misread, raise
 * `maxFeatureLevel`, and use the addition only once the metadata's `featureLevel` has reached it.
 * Level 3 is that of version 0.3.0. The compatibility policy lists what it turns on.
 */
export const featureLevels = { minFeatureLevel: 2, maxFeatureLevel: 3 } as const;

/** From this level on, a reassignment verifies a remaining replica before it deletes others. */
export const replicaVerificationLevel = 3;

/**
 * Whether this version no longer runs at a level. An image passes through such a level while an old
 * log is replayed, so judge a cluster only by its latest metadata. Level 0 is that of an empty image.
 */
export function isRetiredLevel(level: number): boolean {
  return level > 0 && level < featureLevels.minFeatureLevel;
}

/** The error of a node that refuses to run at a retired level. `subject` names what is at that level. */
export function retiredLevelError(subject: string, featureLevel: number): HighwaterError {
  const { minFeatureLevel } = featureLevels;
  return new HighwaterError(
    'UNSUPPORTED_VERSION',
    `${subject} is at feature level ${featureLevel}, but this version needs at least level ${minFeatureLevel}. ` +
      'Run version 0.2.0 on every node that has data, run "highwater cluster features finalize", and upgrade once the nodes are ready. ' +
      'To start an empty cluster instead, move the data directory of every node away.',
    { details: { featureLevel, minFeatureLevel } },
  );
}
