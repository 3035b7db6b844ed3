/**
 * The inclusive range of feature levels that this version supports. Data in a newer format is
 * written only after the cluster has finalized the level that introduces it.
 */
export const featureLevels = { featureMin: 1, featureMax: 1 } as const;
