/**
 * The settings of a consumer group, with Kafka's names. They apply to its KIP-848 members: classic
 * and native members bring their own.
 */
import { isValidSetting, listSettings, type SettingTable } from './setting.ts';

/** The node settings that time the groups that a broker coordinates. */
export interface GroupTiming {
  /**
   * How long an empty classic group waits after its first member joins. Members that start together
   * then share one rebalance, and the leader has time to load its topics' metadata. The wait need not
   * grow with network latency, which delays the JoinGroup response as much as the metadata.
   */
  readonly initialDelayMs: number;
  /** The default of `consumer.heartbeat.interval.ms`. */
  readonly heartbeatMs: number;
}

/** Without a delay, kafka-python assigns no partitions and can stall in the rebalance that follows. */
export const defaultGroupTiming: GroupTiming = { initialDelayMs: 500, heartbeatMs: 1_000 };

const definitions = {
  'consumer.session.timeout.ms': {
    type: { kind: 'integer', min: 1_000, max: 1_800_000, unit: 'ms' },
    default: '45000',
    description:
      'A KIP-848 member that sends no heartbeat for this long is removed from the group.',
  },
  'consumer.heartbeat.interval.ms': {
    type: { kind: 'integer', min: 100, max: 60_000, unit: 'ms' },
    default: String(defaultGroupTiming.heartbeatMs),
    description:
      'How often KIP-848 members send heartbeats. At most a third of the session timeout is used. The node setting group-heartbeat-ms changes the default.',
  },
  'consumer.assignment.interval.ms': {
    type: { kind: 'integer', min: 0, max: 60_000, unit: 'ms' },
    default: '0',
    description:
      'Stored but not applied: the coordinator combines rebalances only while it is busy.',
    isIgnored: true,
  },
} as const satisfies SettingTable;

export const groupSettings = listSettings(definitions);

/** The parsed settings of one group. */
export interface GroupSettings {
  readonly sessionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
}

/** The defaults that a node's settings replace, by the names of the group's settings. */
export function groupDefaults({ heartbeatMs }: GroupTiming): ReadonlyMap<string, string> {
  return new Map([['consumer.heartbeat.interval.ms', String(heartbeatMs)]]);
}

/** Parses a group's config. Unknown names are ignored and invalid values get the default. */
export function readGroupSettings(
  config: ReadonlyMap<string, string> | undefined,
  defaults: ReadonlyMap<string, string>,
): GroupSettings {
  const number = (name: keyof typeof definitions): number => {
    const value = config?.get(name) ?? '';
    if (isValidSetting(definitions[name].type, value)) return Number(value);
    return Number(defaults.get(name) ?? definitions[name].default);
  };
  const sessionTimeoutMs = number('consumer.session.timeout.ms');
  const maxIntervalMs = Math.floor(sessionTimeoutMs / 3);
  return {
    sessionTimeoutMs,
    heartbeatIntervalMs: Math.min(number('consumer.heartbeat.interval.ms'), maxIntervalMs),
  };
}
