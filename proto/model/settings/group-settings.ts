/**
 * The settings of a consumer group, with Kafka's names. They apply to its KIP-848 members: classic
 * and native members bring their own.
 */
import { isValidSetting, listSettings, type SettingTable } from './setting.ts';

const definitions = {
  'consumer.session.timeout.ms': {
    type: { kind: 'integer', min: 1_000, max: 1_800_000, unit: 'ms' },
    default: '45000',
    description:
      'A KIP-848 member that sends no heartbeat for this long is removed from the group.',
  },
  'consumer.heartbeat.interval.ms': {
    type: { kind: 'integer', min: 100, max: 60_000, unit: 'ms' },
    default: '1000',
    description:
      'How often KIP-848 members send heartbeats. At most a third of the session timeout is used.',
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

/** Parses a group's config. Unknown names are ignored and invalid values get the default. */
export function readGroupSettings(config: ReadonlyMap<string, string> | undefined): GroupSettings {
  const number = (name: keyof typeof definitions): number => {
    const value = config?.get(name) ?? '';
    return Number(
      isValidSetting(definitions[name].type, value) ? value : definitions[name].default,
    );
  };
  const sessionTimeoutMs = number('consumer.session.timeout.ms');
  const maxIntervalMs = Math.floor(sessionTimeoutMs / 3);
  return {
    sessionTimeoutMs,
    heartbeatIntervalMs: Math.min(number('consumer.heartbeat.interval.ms'), maxIntervalMs),
  };
}
