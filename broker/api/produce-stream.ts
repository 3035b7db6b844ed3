/**
 * A stream of writes. What waits for an acknowledgement is bounded, for the stream in bytes and for the node in
 * batches, and so are answers that the producer does not read: beyond a bound the stream is not read, so the
 * producer's own bound takes hold.
 *
 * Invariant: a stream ends in order only when all that it has taken is decided, and takes nothing after that.
 * So a producer knows that what has no answer by then was not written.
 */
import type {
  ProduceRequest,
  ProduceResponse,
} from '../../proto/generated/highwater/v1/produce.ts';
import type { RpcStream, RpcStreamHandlers } from '../../proto/runtime/rpc.ts';
import { bytesHeld } from './plain-records.ts';
import type { Answer } from './produce-outcome.ts';
import type { CallWrites } from './waiting-writes.ts';

/** Unacknowledged bytes of one stream before it is no longer read. */
const pendingBytesMax = 16 * 1024 * 1024;

export function serveStream(
  opened: RpcStream<ProduceResponse>,
  writes: CallWrites,
  produce: (request: ProduceRequest, done: Answer) => void,
): RpcStreamHandlers<ProduceRequest> {
  // Let go of once it is closed: its writes may wait for minutes, and it keeps its connection (row F34).
  let stream: RpcStream<ProduceResponse> | undefined = opened;
  let pendingBytes = 0;
  let unanswered = 0;
  let hasRoom = true;
  let isPaused = false;
  let isEnding = false;
  const isOver = (): boolean => isEnding && unanswered === 0;
  const regulate = (): void => {
    if (stream === undefined) return;
    if (isOver()) return stream.end();
    const isFull = pendingBytes > (isPaused ? pendingBytesMax / 2 : pendingBytesMax);
    const mustPause = !hasRoom || isFull || writes.mustPause();
    if (mustPause === isPaused) return;
    isPaused = mustPause;
    if (mustPause) stream.pause();
    else stream.resume();
  };
  const endOnceAnswered = (): void => {
    isEnding = true;
    regulate();
  };
  return {
    onMessage(request) {
      if (isOver()) return;
      const bytes = bytesHeld(request);
      // Named in the callback, the request would be kept until the answer.
      const wantsAnswer = request.acks !== 'none';
      pendingBytes += bytes;
      unanswered++;
      produce(request, (response) => {
        pendingBytes -= bytes;
        unanswered--;
        if (wantsAnswer || hasFailure(response)) hasRoom = stream?.send(response) ?? true;
        regulate();
      });
      regulate();
    },
    onDrain() {
      hasRoom = true;
      regulate();
    },
    // Who sends no more still waits for the answers.
    onEnd: endOnceAnswered,
    onStopping: endOnceAnswered,
    onClose() {
      stream?.end();
      stream = undefined;
    },
  };
}

function hasFailure(response: ProduceResponse): boolean {
  return response.partitions.some((partition) => partition.outcome?.kind === 'failure');
}
