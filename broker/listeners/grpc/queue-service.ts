/** Translates `QueueService` to the queue administration and membership APIs. */
import { queueService } from '../../../proto/generated/highwater/v1/queue.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { TopicPartitions } from '../../api/group/topic-partitions.ts';
import type { MethodRouter } from './method-router.ts';

export function registerQueueService(
  router: MethodRouter,
  { queues, queueMembership }: BrokerApi,
): void {
  router.unary(queueService.createQueue, (context, request) => queues.create(context, request));
  router.unary(queueService.alterQueue, (context, request) => queues.alter(context, request));
  router.unary(queueService.deleteQueue, (context, request) => queues.delete(context, request));
  router.unary(queueService.listQueues, (context, { after }) => queues.list(context, after));
  router.unary(queueService.resetQueue, (context, request) =>
    queues.reset(context, request).then(() => ({})),
  );
  router.unary(queueService.restoreQueue, (context, request) =>
    queues.restore(context, request).then(() => ({})),
  );
  router.unary(queueService.listJobs, (context, request) => queues.listJobs(context, request));
  for (const action of ['cancelJob', 'retryJob'] as const)
    router.unary(queueService[action], (context, request) =>
      queues.changeJob(context, action, request),
    );
  router.unary(queueService.describeQueue, async (context, { name }) => {
    const { members, partitions, ...queue } = await queues.describe(context, name);
    return {
      ...queue,
      members: members.map((entry) => ({
        ...entry,
        memberId: entry.memberId,
        assigned: encodeAssigned(entry.assigned),
      })),
      partitions: partitions.map((entry) => ({
        ...entry,
        counts: entry.failure === undefined ? entry : undefined,
      })),
    };
  });
  router.unary(queueService.queueHeartbeat, async (context, request) => {
    if (request.leave) {
      await queueMembership.leave(context, request);
      return { intervalMs: 0, assigned: [] };
    }
    const { intervalMs, assigned } = await queueMembership.heartbeat(context, request);
    return { intervalMs, assigned: encodeAssigned(assigned) };
  });
}

function encodeAssigned(assigned: readonly TopicPartitions[]) {
  return assigned.map((topic) => ({ ...topic, assignedGenerations: [] }));
}
