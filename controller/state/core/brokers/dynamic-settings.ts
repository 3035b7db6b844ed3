/** Changes to the dynamic settings of brokers, which include the cluster-wide topic defaults. */
import { type MetadataImage, topicsUnderDefaults } from '../../../../proto/metadata/image.ts';
import { type MetadataRecord, record } from '../../../../proto/metadata/records.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import {
  allBrokers,
  brokerSettings,
  clusterSettings,
  lockEpochSetting,
} from '../../../../proto/model/settings/broker-settings.ts';
import {
  findSetting,
  formatSettingError,
  isSameConfig,
  validateSetting,
} from '../../../../proto/model/settings/setting.ts';
import { inheritedDefaults } from '../../../../proto/model/settings/topic-defaults.ts';
import {
  findLimitConflict,
  readTopicSettings,
} from '../../../../proto/model/settings/topic-settings.ts';
import { decided, type EventDraft, type Outcome, rejected } from '../decision.ts';
import type { AvoidedBrokers } from '../elections/successor.ts';
import { diffSettings, editSettings, invalidEdit, type SettingEdits } from '../settings.ts';
import { decideSettingsChange } from '../topics/topics.ts';

/** Changes the dynamic settings of one broker, or those of all if `nodeId` is absent. */
export function decideAlterBroker(
  image: MetadataImage,
  request: SettingEdits & { readonly nodeId?: NodeId | undefined },
  avoided: AvoidedBrokers,
): Outcome<undefined> {
  const { nodeId } = request;
  if (nodeId !== undefined && !image.brokers.has(nodeId))
    return rejected('INVALID_REQUEST', `broker ${nodeId} is not registered`, { nodeId });
  const current = image.brokerConfigs.get(nodeId ?? allBrokers) ?? new Map<string, string>();
  const config = editSettings(current, request, clusterSettings);
  if ('code' in config) return config;
  for (const [name, value] of config) {
    const problem = current.get(name) === value ? undefined : findProblem(name, value, nodeId);
    if (problem !== undefined) return invalidEdit(name, problem);
  }
  // Lock tokens must keep rising, even if a tool resets the settings that it does not know.
  const lockEpoch = current.get(lockEpochSetting);
  if (lockEpoch !== undefined && Number(config.get(lockEpochSetting) ?? 0) < Number(lockEpoch))
    config.set(lockEpochSetting, lockEpoch);
  const details = diffSettings(current, config);
  if (details === undefined) return decided(undefined);
  const topics =
    nodeId === undefined
      ? applyDefaults(image, inheritedDefaults(config), avoided)
      : decided(undefined);
  if (topics.kind === 'rejected') return topics;
  const subject = nodeId === undefined ? 'cluster' : `broker ${nodeId}`;
  return decided(
    undefined,
    [record('brokerConfigChanged', { broker: nodeId ?? allBrokers, config }), ...topics.records],
    [{ kind: 'broker-altered', subject, reason: 'admin request', details }, ...topics.events],
  );
}

function findProblem(name: string, value: string, nodeId: NodeId | undefined): string | undefined {
  const setting = findSetting(clusterSettings, name, value);
  if ('expected' in setting) {
    const inMs = name.replace(/\.(hours|minutes)$/, '.ms');
    const isOtherUnit = clusterSettings.some((known) => known.name === inMs);
    return `cannot change ${name} for running brokers; ${isOtherUnit ? `set ${inMs} instead` : `expected ${setting.expected}`}`;
  }
  if (nodeId !== undefined && !brokerSettings.includes(setting))
    return `cannot set ${name} for broker ${nodeId} alone, because all brokers must agree on it; set it for the cluster, with --entity-default in Kafka's tools`;
  const error = validateSetting(setting, value);
  return error && formatSettingError(error);
}

/**
 * Decides what new defaults mean for the existing topics. Each is held to the same rules as if it had
 * been altered itself, and its partitions change in the same commit as the defaults.
 */
function applyDefaults(
  image: MetadataImage,
  defaults: ReadonlyMap<string, string>,
  avoided: AvoidedBrokers,
): Outcome<undefined> {
  if (isSameConfig(defaults, image.topicDefaults)) return decided(undefined);
  const conflict = findLimitConflict(readTopicSettings(defaults));
  if (conflict !== undefined) return rejected('INVALID_CONFIG', conflict);
  const records: MetadataRecord[] = [];
  const events: EventDraft[] = [];
  for (const { before, after } of topicsUnderDefaults(image, defaults)) {
    const outcome = decideSettingsChange(image, before, after, avoided);
    if (outcome.kind === 'rejected') return outcome;
    if (records.length + outcome.records.length > limits.maxChangePartitions)
      return rejected(
        'INVALID_CONFIG',
        `the new default of min.insync.replicas would change more than ${limits.maxChangePartitions} partitions at once; first set it on the largest topics, and reset it there afterwards`,
      );
    records.push(...outcome.records);
    events.push(...outcome.events);
  }
  return decided(undefined, records, events);
}
