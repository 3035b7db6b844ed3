/** Which of the nodes that moves wait for have no room: the metadata does not tell, so each is asked itself. */
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { addressOf, type ClusterView } from '../metadata/cluster-view.ts';
import type { AdminCalls, CallLimits } from './admin-calls.ts';
import { awaited, isMoving } from './held-up.ts';

/** Whoever does not answer by then is not known to be full: it is only asked to explain a wait. */
const answerMs = 1_000;

export async function fullDisks(
  calls: AdminCalls,
  { topicsById, brokers }: ClusterView,
  limits: CallLimits = {},
): Promise<readonly NodeId[]> {
  const nodes = [...topicsById.values()].flatMap((topic) =>
    topic.partitions.filter(isMoving).flatMap((partition) => awaited(topic, partition)),
  );
  const asked = [...brokers.values()].filter(
    ({ nodeId, fenced }) => !fenced && nodes.includes(nodeId),
  );
  const soon = { ...limits, timeoutMs: Math.min(limits.timeoutMs ?? answerMs, answerMs) };
  const answers = await Promise.all(
    asked.map((broker) =>
      calls
        .call(adminService.describeCluster, {}, soon, () => addressOf(broker))
        .catch(() => undefined),
    ),
  );
  return asked.filter((_, i) => answers[i]?.isDiskFull === true).map(({ nodeId }) => nodeId);
}
