/**
 * Feature levels make rolling upgrades safe. A new record, format or request field is used only
 * after the cluster has finalized the level that introduces it, which requires every node to
 * support that level. Until then, any node can go back to the previous version.
 *
 * Clients check the level too, because an older broker ignores request fields that it does not know.
 */
import { HighwaterError } from './errors.ts';

/** The inclusive range of feature levels that this version supports. */
export const featureLevels = { featureMin: 1, featureMax: 2 } as const;

/** The level that introduces each feature, and the feature's plural name for error messages. */
const features = {
  acls: { level: 2, name: 'ACLs, users and quotas' },
  adminOptions: { level: 2, name: 'the options in this admin request' },
  /** Any link stream kind from `forward` on. A level-1 node closes a link that opens one. */
  brokerCalls: { level: 2, name: 'calls between brokers' },
  brokerSettings: { level: 2, name: 'dynamic broker settings' },
  kafkaGroups: { level: 2, name: 'Kafka consumer groups' },
  locks: { level: 2, name: 'locks' },
  machines: { level: 2, name: 'the settings machine and shards' },
  namedListeners: { level: 2, name: 'named listeners' },
  queues: { level: 2, name: 'queues' },
  strictCoordinatorLogs: { level: 2, name: 'strict coordinator logs' },
  tieredStorage: { level: 2, name: 'tiered topics' },
  topicSettings: { level: 2, name: 'these topic settings' },
  transactions: { level: 2, name: 'transactions' },
} as const;

export type Feature = keyof typeof features;

/** Whether a cluster at `featureLevel` may use the feature. */
export function supportsFeature(featureLevel: number, feature: Feature): boolean {
  return featureLevel >= features[feature].level;
}

/**
 * Returns the reason why the feature is unavailable, if it is. Level 0 means that no metadata has
 * been loaded yet, which is temporary, so that error is retriable.
 */
export function featureError(featureLevel: number, feature: Feature): HighwaterError | undefined {
  if (supportsFeature(featureLevel, feature)) return undefined;
  if (featureLevel === 0)
    return new HighwaterError('LEADER_NOT_AVAILABLE', 'the cluster metadata is not loaded yet');
  const { level, name } = features[feature];
  return new HighwaterError(
    'UNSUPPORTED_VERSION',
    `${name} need feature level ${level}, but the cluster is at level ${featureLevel}; upgrade every node, then run "highwater cluster features finalize"`,
    { facts: { feature, featureLevel, requiredLevel: level } },
  );
}

/** Throws the result of {@link featureError}, if there is one. */
export function requireFeature(featureLevel: number, feature: Feature): void {
  const error = featureError(featureLevel, feature);
  if (error !== undefined) throw error;
}
