/**
 * Kafka's GROUP config resource. Its `consumer.*` settings belong to the consumer group of that name,
 * and the others to the queue. As in Kafka, they can be set before either exists.
 */

import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { BrokerApi } from '../../../api/broker-api.ts';
import type { RequestContext } from '../../../api/request.ts';
import type { SettingChanges } from '../../../cluster/controller-gateway.ts';
import { type ConfigEntry, groupConfigEntries } from './config-entries.ts';

export async function describeGroupConfig(
  { admin, queues }: BrokerApi,
  context: RequestContext,
  name: string,
): Promise<ConfigEntry[]> {
  const [group, queue] = await Promise.all([
    admin.groupConfig(context, name),
    queues.config(context, name),
  ]);
  return groupConfigEntries(new Map([...group.config, ...queue]), group.defaults);
}

/** Validates the consumer group's part first, so that an invalid value in either changes neither. */
export async function alterGroupConfig(
  { admin, queues }: BrokerApi,
  context: RequestContext,
  name: string,
  changes: SettingChanges,
): Promise<void> {
  if (changes.lists !== undefined)
    throw new HighwaterError(
      'INVALID_CONFIG',
      'cannot append to or subtract from a group setting; set its whole value',
    );
  const group = { ...select(changes, isConsumerSetting), group: name };
  const queue = { ...select(changes, (setting) => !isConsumerSetting(setting)), name };
  if (queue.set.size > 0 || queue.reset.length > 0 || queue.resetOthers) {
    // This also brings the metadata up to date, so that a new queue is not missed.
    await admin.apply(context, 'alterGroup', { ...group, validateOnly: true });
    if (queue.set.size > 0 || queues.has(name))
      await queues.alter(context, { ...queue, requestId: '', createIfMissing: true });
  }
  await admin.apply(context, 'alterGroup', group);
}

function isConsumerSetting(name: string): boolean {
  return name.startsWith('consumer.');
}

function select(changes: SettingChanges, isWanted: (name: string) => boolean): SettingChanges {
  const set = new Map([...changes.set].filter(([name]) => isWanted(name)));
  return { ...changes, set, reset: changes.reset.filter(isWanted) };
}
