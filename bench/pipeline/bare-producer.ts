/** Streams ready-made batches over grpc-js, to the bare pipeline or to a Highwater node, with no client library. */

import { produceService } from '../../proto/generated/highwater/v1/produce.ts';
import { partitionNumber, type TopicId } from '../../proto/model/ids.ts';
import { GrpcConnector } from '../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import type { RpcChannel } from '../../proto/runtime/rpc.ts';
import { serveWorker } from '../../tools/bench/load/worker.ts';
import { openStream } from './bare-transport.ts';
import { BatchPool } from './batches.ts';
import type { SendRequest, SendResponse } from './requests.ts';

interface Events {
  readonly onAcknowledged: (batches: number) => void;
  readonly onDrain: () => void;
  readonly onError: (error: Error) => void;
}

/** `write` returns false when the stream is full, and `onDrain` follows. */
interface Sink {
  write(batch: Buffer): boolean;
  end(): void;
}

const connector = new GrpcConnector({ clock: nodeClock });
/** Connections last for the whole run, so that no round pays for growing their windows. */
const channels = new Map<string, RpcChannel>();
let bareStream: ReturnType<typeof openStream> | undefined;

function bareSink(address: string, events: Events): Sink {
  bareStream ??= openStream(address);
  const stream = bareStream;
  const onData = (bytes: Buffer): void => events.onAcknowledged(bytes.readUInt32BE(0));
  const { onDrain, onError } = events;
  stream.on('data', onData).on('drain', onDrain).on('error', onError);
  return {
    write: (batch) => stream.write(batch),
    end: () => stream.off('data', onData).off('drain', onDrain).off('error', onError),
  };
}

function highwaterSink(address: string, topicId: TopicId, events: Events): Sink {
  const channel = channels.getOrInsertComputed(address, () => connector.connect(address, 'bench'));
  let [requestId, acknowledged] = [0, 0];
  const stream = channel.stream(produceService.produceStream, {
    onMessage({ partitions: [result] }) {
      if (result?.outcome?.kind === 'receipt') events.onAcknowledged(++acknowledged);
      else events.onError(new Error(`a batch was rejected: ${JSON.stringify(result?.outcome)}`));
    },
    onDrain: events.onDrain,
    onClose: (error) => events.onError(error ?? new Error('the produce stream ended')),
  });
  const target = { topicId, topic: '', partition: partitionNumber(0), records: [] };
  return {
    write: (batch) =>
      stream.send({
        ...{ requestId: requestId++, acks: 'all', timeoutMs: 60_000 },
        ...{ partitions: [{ ...target, batchBytes: batch.length }], batches: [batch] },
      }),
    end: () => stream.end(),
  };
}

async function send(request: SendRequest): Promise<SendResponse> {
  const { address, topicId, batchBytes, count, window } = request;
  const pool = BatchPool.of(batchBytes);
  const startedAt = performance.now();
  await new Promise<void>((resolve, reject) => {
    let [sent, acknowledged, isFull] = [0, 0, false];
    const push = (): void => {
      while (!isFull && sent < count && sent - acknowledged < window)
        isFull = !sink.write(pool.at(sent++));
    };
    const events: Events = {
      onAcknowledged(batches) {
        acknowledged = batches;
        if (acknowledged < count) return push();
        resolve();
        sink.end();
      },
      onDrain() {
        isFull = false;
        push();
      },
      onError: reject,
    };
    const sink = topicId ? highwaterSink(address, topicId, events) : bareSink(address, events);
    push();
  });
  return { seconds: (performance.now() - startedAt) / 1000 };
}

serveWorker(send);
