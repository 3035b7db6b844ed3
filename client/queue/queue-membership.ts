import type { TopicPartitions } from '../../proto/generated/highwater/v1/group.ts';
import { queueService } from '../../proto/generated/highwater/v1/queue.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { GroupCoordinatorClient } from '../context/group-coordinator-client.ts';
import { isTransient } from '../errors.ts';
import { type WorkerContext, warnStalled } from './worker-context.ts';

/** Long enough to give up on a frozen coordinator and find its successor. */
const heartbeatTimeoutMs = 15_000;
/** Needs no time to connect, because leaving uses the connection that the heartbeats keep open. */
const leaveTimeoutMs = 3_000;
const retryDelayMs = 500;

/**
 * Sends heartbeats until `leaving` aborts, and then leaves the queue. An assignment only spreads the
 * load and is not exclusive, so the worker keeps its last one while the coordinator is unavailable.
 */
export async function runMembership(
  context: WorkerContext,
  leaving: AbortSignal,
  onAssignment: (assigned: readonly TopicPartitions[]) => void,
): Promise<void> {
  const { queue, memberId, channels, runtime, signal } = context;
  const coordinator = new GroupCoordinatorClient(context, queue, signal);
  const clientId = channels.headers['highwater-client'] ?? '';
  const heartbeat = (leave: boolean, timeoutMs: number) =>
    coordinator.call(queueService.queueHeartbeat, { queue, memberId, clientId, leave }, timeoutMs);
  while (!leaving.aborted) {
    let delayMs = retryDelayMs;
    try {
      const { assigned, intervalMs } = await heartbeat(false, heartbeatTimeoutMs);
      delayMs = intervalMs;
      onAssignment(assigned);
    } catch (caught) {
      if (leaving.aborted) break;
      const error = HighwaterError.from(caught);
      if (isTransient(error) || error.code === 'OUTCOME_UNKNOWN')
        warnStalled(context, 'reach its coordinator', error);
      else context.fail(error);
    }
    await sleep(runtime.clock, delayMs, leaving).catch(() => undefined);
  }
  // If this fails, the session timeout removes the worker.
  await heartbeat(true, leaveTimeoutMs).catch(() => undefined);
  coordinator.close();
}
