/** One worker of the queue workload. It does what each job's value says, until it is killed. */
import { setTimeout as sleep } from 'node:timers/promises';
import { openClient } from '../../../../client/client.ts';
import { HighwaterError, type Job } from '../../../../client/index.ts';
import {
  type ReceiveRequest,
  type ReceiveResponse,
} from '../../../../proto/generated/highwater/v1/delivery.ts';
import { deliverAtHeader } from '../../../../proto/model/coordination/delivery.ts';
import { GrpcConnector } from '../../../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../../../proto/runtime/node/node-random.ts';
import { tapWork, type WorkObserver } from '../../../support/tap-work.ts';
import { application } from '../logins.ts';
import type { QueueEvent } from './queue-audit.ts';

/** Unlike `performance.now()`, this has the same origin in every process. */
const now = () => Number(process.hrtime.bigint() / 1_000n) / 1_000;
/** Resolves once the event is in the pipe, where it survives a kill. */
const report = (event: QueueEvent) =>
  new Promise((resolve) => process.send?.(event, undefined, {}, resolve));

/** Reports deliveries as the broker made them, including those that never reach a handler. */
const observe: WorkObserver = (call) => {
  const requestedAtMs = now();
  return (result) => {
    if (call?.kind === 'receive' && result?.kind === 'receive')
      reportDeliveries(call.value, result.value, requestedAtMs);
  };
};

function reportDeliveries(
  { maxRecords, prefetch = 0 }: ReceiveRequest,
  { partitions }: ReceiveResponse,
  requestedAtMs: number,
): void {
  let count = 0;
  for (const { partition, acquired } of partitions)
    for (const { firstOffset, lastOffset } of acquired)
      for (let offset: number = firstOffset; offset <= lastOffset; offset++)
        void report({
          kind: 'delivered',
          position: `${partition}@${offset}`,
          requestedAtMs,
          isPrefetched: ++count > maxRecords - prefetch,
          atMs: now(),
        });
}

async function handle(job: Job): Promise<void> {
  const note = (kind: Exclude<QueueEvent['kind'], 'delivered'>) =>
    report({ kind, position: `${job.partition}@${job.offset}`, atMs: now() });
  const task = job.text();
  if (Date.now() < Number(job.header(deliverAtHeader)?.toString())) await note('early');
  // A slow job outlasts its first lock.
  if (task !== 'instant') await sleep(task === 'slow' ? 2_500 : nodeRandom.below(20));
  if (task === 'reject') return job.reject('rejected on purpose');
  if (task === 'fail' || (task === 'fail-once' && job.attempt === 1))
    throw new Error('failed on purpose');
  await note('acking');
  try {
    await job.ack();
    await note('acked');
  } catch (caught) {
    if (!HighwaterError.from(caught).mayHaveBeenApplied) await note('refused');
  }
}

const [queue = '', ...brokers] = process.argv.slice(2);
process.once('disconnect', () => process.exit());
const grpc = new GrpcConnector({ clock: nodeClock });
const client = await openClient(
  {
    clock: nodeClock,
    random: nodeRandom,
    connector: tapWork(grpc, observe),
  },
  { brokers, connectTimeoutMs: 300_000, logger: false, ...application },
);
await client.queue(queue).run(handle, { concurrency: 8 });
