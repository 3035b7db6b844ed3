/** Reads the latest committed settings of a topic or queue, which another client may just have created. */
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { metadataService, type Topic } from '../../proto/generated/highwater/v1/metadata.ts';
import { queueService } from '../../proto/generated/highwater/v1/queue.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import { describeDifference, type SettingDifference } from './differences.ts';

/** Throws `PERMISSION_DENIED` if the client may not know whether the topic exists. */
export async function findTopic(
  { calls, metadata }: ClientContext,
  name: string,
  options?: RequestOptions,
): Promise<Topic | undefined> {
  const { topics } = await calls.call(
    metadataService.getMetadata,
    { topics: [name], minRevision: metadata.view.revision, linearizable: true, failIfDenied: true },
    options,
  );
  return topics.find((topic) => topic.name === name);
}

/**
 * Returns the queue's explicit settings, or throws `PERMISSION_DENIED` if the client may not see them.
 * It needs no coordinator or leader, unlike a description of the queue.
 */
export async function findQueueConfig(
  { calls }: ClientContext,
  name: string,
  options?: RequestOptions,
): Promise<ReadonlyMap<string, string> | undefined> {
  for (let after = name.slice(0, -1); ;) {
    const { queues, hasMore } = await calls.call(queueService.listQueues, { after }, options);
    const config = queues.find((queue) => queue.name === name)?.config;
    if (config !== undefined && config.size > 0) return config;
    after = queues.at(-1)?.name ?? name;
    if (hasMore && after < name) continue;
    // The list leaves out what the client may not see, but this request is denied.
    await calls.call(adminService.describeGroupConfig, { group: name }, options);
    return config;
  }
}

/** Warns that `ifNotExists` has kept settings other than those that it was given. */
export function warnIfDifferent(
  { log }: ClientContext,
  subject: string,
  differences: readonly SettingDifference[],
): void {
  if (differences.length === 0) return;
  log.warn(
    'HIGHWATER_SETTINGS_DIFFER',
    `${subject} already exists and was not changed: ${differences.map(describeDifference).join('; ')}. To change it, alter it or use ensure() with apply.`,
  );
}
