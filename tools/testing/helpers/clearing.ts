/**
 * Removes the transactions, groups, queues and topics that tests have left behind.
 *
 * An application that was started once for many tests is still reading. If its topics began at offset 0
 * again, it would keep its old position and skip records. So its groups and queues stay, and their
 * topics are only emptied. So is the topic with the progress of schedules, which they create only once.
 */

import type { TopicImage } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { holdsProgress } from '../../../proto/model/settings/topic-settings.ts';
import { nodeRandom } from '../../../proto/runtime/node/node-random.ts';
import type { ClientActivity } from '../requests/client-activity.ts';
import type { Brokers } from './brokers.ts';
import { coordinatorOf, describeGroup, listGroups, removeMembers, topicsOf } from './groups.ts';
import { unfinishedTransactions } from './records.ts';
import { NotYet, type Wait } from './wait.ts';

export async function clearCluster(
  brokers: Brokers,
  activity: ClientActivity,
  wait: Wait,
): Promise<void> {
  await wait.until('open transactions to be aborted', () => abortTransactions(brokers));
  const inUse = await wait.until('groups and queues to be deleted', async () => {
    const groups = (await listGroups(brokers)).map((group) => clearGroup(brokers, activity, group));
    const queues = brokers.image.queues.keys().map((queue) => clearQueue(brokers, activity, queue));
    return new Set((await Promise.all([...groups, ...queues]).catch(retryIfChanged)).flat());
  });
  const topics = brokers.image.topics.values().filter(({ isInternal }) => !isInternal);
  await Promise.all(
    topics.map((topic) =>
      inUse.has(topic.name) || holdsProgress(topic.name, topic.settings)
        ? emptyTopic(brokers, topic, wait)
        : brokers.change(wait, `topic "${topic.name}" to be deleted`, 'deleteTopic', {
            name: topic.name,
          }),
    ),
  );
}

async function abortTransactions(brokers: Brokers): Promise<void> {
  const unfinished = await unfinishedTransactions(brokers);
  for (const { broker, transactionalId, number, state } of unfinished)
    if (state === 'open')
      await brokers.call(broker, ({ transactions }, context) =>
        transactions.abort(context, transactionalId, number),
      );
  const [first] = unfinished;
  if (first !== undefined) throw new NotYet(`that of "${first.transactionalId}" has not ended`);
}

/** Returns the topics that the group still reads. */
async function clearGroup(
  brokers: Brokers,
  activity: ClientActivity,
  group: string,
): Promise<string[]> {
  const description = await describeGroup(brokers, group);
  const { gone = [], connected = [] } = Object.groupBy(description.members, ({ memberId }) =>
    activity.isConnected(memberId) ? 'connected' : 'gone',
  );
  if (gone.length > 0)
    await removeMembers(
      brokers,
      group,
      gone.map(({ memberId }) => memberId),
    );
  if (connected.length > 0) return topicsOf({ ...description, members: connected });
  await brokers.call(coordinatorOf(brokers, group), ({ groups }, context) =>
    groups.delete(context, { group }),
  );
  return [];
}

/** Returns the topics that the queue still uses. */
async function clearQueue(
  brokers: Brokers,
  activity: ClientActivity,
  name: string,
): Promise<string[]> {
  await brokers.call(brokers.freshest, ({ groups }, context) =>
    groups.findCoordinator(context, name),
  );
  return brokers.call(
    coordinatorOf(brokers, name),
    async ({ queues, queueMembership }, context) => {
      const workers = await queues.members(context, name);
      const gone = workers.filter(({ memberId }) => !activity.isConnected(memberId));
      for (const { memberId } of gone)
        await queueMembership.leave(context, { queue: name, memberId });
      if (gone.length < workers.length) {
        const { topics = [], deadLetter = [] } = brokers.image.queues.get(name)?.settings ?? {};
        return [topics, deadLetter, workers.flatMap((worker) => worker.topics)].flat();
      }
      await queues.delete(context, { requestId: nodeRandom.uuid(), name });
      return [];
    },
  );
}

/** A request that was already running when the reset began may have changed a group. */
function retryIfChanged(caught: unknown): never {
  const isRace =
    caught instanceof HighwaterError &&
    ['GROUP_NOT_EMPTY', 'UNKNOWN_GROUP', 'UNKNOWN_QUEUE'].includes(caught.code);
  throw isRace ? new NotYet(caught.message) : caught;
}

async function emptyTopic(
  brokers: Brokers,
  { name, partitions }: TopicImage,
  wait: Wait,
): Promise<void> {
  const deletions = partitions
    .keys()
    .map((partition) =>
      wait.until(`topic "${name}" to be emptied`, () =>
        brokers.call(brokers.leaderOf({ topic: name, partition }), ({ admin }, context) =>
          admin.deleteRecords(context, { topic: name, partition, beforeOffset: 'high-watermark' }),
        ),
      ),
    );
  await Promise.all(deletions);
}
