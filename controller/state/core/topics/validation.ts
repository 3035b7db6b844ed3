/**
 * Validates topic requests before they reach the metadata log (rules invalid-topic-names and
 * invalid-admin-requests). Each function returns a rejection, or undefined if the value is acceptable.
 */
import { replicaCount } from '../../../../proto/metadata/cluster-limits.ts';
import {
  type MetadataImage,
  remainingMachineCount,
  type TopicImage,
  topicByNormalizedName,
} from '../../../../proto/metadata/image.ts';
import { findNeighbor } from '../../../../proto/metadata/machines.ts';
import {
  isReservedTopicName,
  isTopicName,
  topicNameExpected,
} from '../../../../proto/metadata/topic-name.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { formatSettingError } from '../../../../proto/model/settings/setting.ts';
import {
  explicitTopicSetting,
  findLimitConflict,
  findSettingConflict,
  validateTopicSetting,
} from '../../../../proto/model/settings/topic-settings.ts';
import { type Rejection, rejected } from '../decision.ts';
import { remainingBrokers } from './placement.ts';

export function validateTopicName(
  image: MetadataImage,
  name: string,
  isInternal: boolean,
): Rejection | undefined {
  if (!isTopicName(name)) {
    const shown = JSON.stringify(name.slice(0, limits.maxTopicNameBytes + 1));
    return rejected('INVALID_TOPIC', `invalid topic name ${shown}; expected ${topicNameExpected}`);
  }
  if (!isInternal && isReservedTopicName(name)) {
    return rejected(
      'INVALID_TOPIC',
      `invalid topic name "${name}": it is reserved for an internal topic`,
    );
  }
  const other = topicByNormalizedName(image, name);
  if (other === undefined) return undefined;
  if (other.name === name) return rejected('TOPIC_EXISTS', `topic "${name}" already exists`);
  return rejected(
    'INVALID_TOPIC',
    `topic name "${name}" collides with "${other.name}", because metrics treat dots and underscores as equal`,
  );
}

/** `from` is the smallest acceptable count. */
export function validatePartitionCount(count: number, from: number): Rejection | undefined {
  const to = Math.min(limits.maxTopicPartitions, from - 1 + limits.maxChangePartitions);
  if (Number.isInteger(count) && count >= from && count <= to) return undefined;
  return rejected(
    'INVALID_PARTITIONS',
    `invalid partition count ${count}; expected ${from} to ${to}`,
    {
      partitions: count,
      from,
      to,
    },
  );
}

/** Checks the cluster-wide limits on partitions and replicas. */
export function validateCapacity(
  image: MetadataImage,
  more: { readonly partitions: number; readonly replicas: number },
): Rejection | undefined {
  const reject = (unit: string, count: number, to: number): Rejection =>
    rejected(
      'INVALID_PARTITIONS',
      `the cluster would have ${count} ${unit}, but the limit is ${to}; delete a topic first`,
      { [unit]: count, to },
    );
  const partitions = image.partitionCount + more.partitions;
  if (more.partitions > 0 && partitions > limits.maxClusterPartitions)
    return reject('partitions', partitions, limits.maxClusterPartitions);
  const replicas = replicaCount(image) + more.replicas;
  if (more.replicas > 0 && replicas > limits.maxClusterReplicas)
    return reject('replicas', replicas, limits.maxClusterReplicas);
  return undefined;
}

export function validateReplicationFactor(
  image: MetadataImage,
  factor: number,
): Rejection | undefined {
  const brokers = remainingBrokers(image);
  const serving = brokers.filter(({ state }) => state === 'active').length;
  const machines = remainingMachineCount(image);
  const to = Math.min(machines, limits.maxReplicationFactor / 2);
  if (serving > 0 && Number.isInteger(factor) && factor >= 1 && factor <= to) return undefined;
  const details = { replicationFactor: factor, from: 1, to, brokers: brokers.length, serving };
  // This is normal just after a cluster starts, so do not blame the replication factor.
  if (serving === 0)
    return rejected('BROKER_FENCED', 'no broker is active; retry shortly', details);
  const reason =
    factor > machines && machines < brokers.length
      ? `, because each replica needs its own machine and the ${brokers.length} brokers run on ${machines}`
      : '';
  return rejected(
    'INVALID_REPLICATION_FACTOR',
    `invalid replication factor ${factor}; expected 1 to ${to}${reason}`,
    details,
  );
}

/** Explains why `replicas` breaks the machine rule, if one of the `added` replicas does. */
export function describeSharedMachine(
  { brokers }: MetadataImage,
  replicas: readonly NodeId[],
  added: readonly NodeId[],
): string | undefined {
  for (const node of added) {
    const neighbor = findNeighbor(brokers, replicas, node);
    if (neighbor !== undefined)
      return `brokers ${node} and ${neighbor} are both on machine "${brokers.get(node)?.machine}"; each replica needs its own machine`;
  }
  return undefined;
}

/** Validates an explicit replica assignment. */
export function validateAssignment(
  image: MetadataImage,
  assignment: readonly (readonly NodeId[])[],
): Rejection | undefined {
  for (const [partition, replicas] of assignment.entries()) {
    const reject = (problem: string): Rejection =>
      rejected(
        'INVALID_REASSIGNMENT',
        `invalid assignment for partition ${partition}: ${problem}`,
        {
          partition,
        },
      );
    if (replicas.length < 1 || replicas.length > limits.maxReplicationFactor / 2) {
      return reject(
        `it has ${replicas.length} replicas; expected 1 to ${limits.maxReplicationFactor / 2}`,
      );
    }
    if (replicas.length !== assignment[0]?.length)
      return reject('all partitions must have the same number of replicas');
    if (new Set(replicas).size < replicas.length)
      return reject(`replica list ${replicas.join(',')} contains a broker twice`);
    const unknown = replicas.find((node) => !image.brokers.has(node));
    if (unknown !== undefined) return reject(`broker ${unknown} is not registered`);
    const shared = describeSharedMachine(image, replicas, replicas);
    if (shared !== undefined) return reject(shared);
    const departing = replicas.find((node) => image.brokers.get(node)?.intent === 'remove');
    if (departing !== undefined) return reject(`broker ${departing} is being removed`);
    const serves = replicas.some((node) => image.brokers.get(node)?.state === 'active');
    if (!serves) return reject(`none of brokers ${replicas.join(',')} is active`);
  }
  return undefined;
}

/**
 * Rejects settings that are unknown, out of range, contradictory, or above the replication factor
 * (rule min-isr-changes).
 */
export function validateConfig(
  config: ReadonlyMap<string, string>,
  {
    partitions,
    replicationFactor: replicas,
  }: { readonly partitions: number; readonly replicationFactor: number },
): Rejection | undefined {
  let bytes = 0;
  for (const [name, value] of config) {
    const invalidSetting = validateTopicSetting(name, value);
    if (invalidSetting !== undefined)
      return invalidConfig(name, value, formatSettingError(invalidSetting));
    bytes += name.length + value.length;
  }
  const maxBytes = partitions * limits.maxSettingBytesPerPartition;
  if (bytes > maxBytes)
    return rejected(
      'INVALID_CONFIG',
      `the settings take ${bytes} bytes; expected at most ${maxBytes}`,
    );
  const conflict = findSettingConflict(config);
  if (conflict !== undefined) return rejected('INVALID_CONFIG', conflict);
  for (const name of ['min.insync.replicas', 'semi.sync.replicas'] as const) {
    const value = explicitTopicSetting(config, name);
    if (value === undefined || value === 'majority' || Number(value) <= replicas) continue;
    const min = name === 'min.insync.replicas' ? 1 : 0;
    const text = `invalid value ${value} for ${name}; expected ${min} to ${replicas}, the replication factor`;
    return invalidConfig(name, value, text);
  }
  return undefined;
}

/** Rejects limits that contradict each other once the cluster's defaults are applied. */
export function validateLimits({
  name,
  settings,
}: Pick<TopicImage, 'name' | 'settings'>): Rejection | undefined {
  const conflict = findLimitConflict(settings);
  return conflict === undefined
    ? undefined
    : rejected('INVALID_CONFIG', `in topic "${name}", ${conflict}`);
}

function invalidConfig(name: string, value: string, text: string): Rejection {
  return rejected('INVALID_CONFIG', text, {
    setting: name.slice(0, 255),
    value: value.slice(0, 255),
  });
}
