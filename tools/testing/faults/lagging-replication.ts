/**
 * Applies `Network.delayReplication` to the records that a follower receives. The link's other streams
 * are not held up, so the follower lags without missing a heartbeat or a vote.
 */
import type { StreamWrapper } from '../../../proto/link/link-endpoint.ts';
import { Queue } from '../../../proto/model/primitives/queue.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';
import type { LinkStreamHandlers } from '../../../proto/runtime/link.ts';
import type { Network, Route } from '../network.ts';

export function laggingReplication(network: Network, node: number, clock: Clock): StreamWrapper {
  return (leader, kind, handlers) =>
    kind === 'replication'
      ? delayFrames(handlers, network, network.route(leader, node), clock)
      : handlers;
}

/** Frames that are still waiting when the stream closes are lost, as if they had not been sent. */
function delayFrames(
  inner: LinkStreamHandlers,
  network: Network,
  route: Route,
  clock: Clock,
): LinkStreamHandlers {
  const waiting = new Queue<{ sinceMs: number; header: Buffer; payload: Buffer }>();
  let timer: Timer | undefined;
  const schedule = (): void => {
    timer?.cancel();
    const frame = waiting.at(0);
    if (frame === undefined) return;
    const dueMs = frame.sinceMs + route.state.replicationDelayMs;
    timer = clock.after(Math.max(0, dueMs - clock.now()), deliver);
  };
  const deliver = (): void => {
    const untilMs = clock.now() - route.state.replicationDelayMs;
    for (let next = waiting.at(0); next && next.sinceMs <= untilMs; next = waiting.at(0)) {
      waiting.shift();
      inner.onFrame(next.header, next.payload);
    }
    schedule();
  };
  const unwatch = network.watch(schedule);
  return {
    onFrame(header, payload) {
      if (waiting.length + route.state.replicationDelayMs === 0)
        return inner.onFrame(header, payload);
      waiting.push({ sinceMs: clock.now(), header: Buffer.from(header), payload });
      if (waiting.length === 1) schedule();
    },
    onOpen: (peer) => inner.onOpen?.(peer),
    onDrain: () => inner.onDrain?.(),
    onClose(reason) {
      waiting.clear();
      timer?.cancel();
      unwatch();
      inner.onClose(reason);
    },
  };
}
