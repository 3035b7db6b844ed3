/** Transactions, atomic batches, plain writes and a transform, all through Highwater's client. */
import type { Producer } from '../../../../client/producer/producer.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { choose } from '../../world.ts';
import { transactionTopics } from '../variants/transactions.ts';
import type { PlannedTransaction, TransactionStage } from './stage.ts';

const deliberateAbort = new Error('aborted by the workload');

/** Without a transactional ID, only the timeout ends the transaction of a crashed process. */
export function runNativeProducer(
  stage: TransactionStage,
  name: string,
  identity: { readonly transactionalId?: string },
): Promise<void> {
  const isDone = () => stage.phase !== 'running';
  return stage.runProcesses(name, isDone, async (client, host, random) => {
    const producer = client.producer({
      ...identity,
      transactionTimeoutMs: stage.plan.timeoutMs,
      deliveryTimeoutMs: choose(random, [500, 5_000]),
    });
    while (!isDone()) {
      const kind = choose(random, [
        'transaction',
        'transaction',
        'transaction',
        'atomic batch',
        'plain write',
      ]);
      const planned = stage.draw(host, random, kind === 'plain write' ? 1 : undefined);
      try {
        if (kind === 'transaction') await transact(stage, producer, planned, random);
        else await producer.sendBatch(planned.records, { atomic: true });
        stage.report(planned, kind, 'commit');
      } catch (caught) {
        const error = caught === deliberateAbort ? undefined : HighwaterError.from(caught);
        stage.report(planned, kind, error?.mayHaveBeenApplied === true ? 'unknown' : 'abort');
        if (error?.code === 'PRODUCER_FENCED' || error?.code === 'INTERNAL') throw caught;
        if (error !== undefined) stage.cluster.world.reach(`transaction ${error.code}`);
      }
      await stage.pause(random);
    }
  });
}

function transact(
  stage: TransactionStage,
  producer: Producer,
  { records }: PlannedTransaction,
  random: SeededRandom,
): Promise<void> {
  return producer.transaction(async (transaction) => {
    for (const record of records) {
      const sent = transaction.send(record);
      // Sends that are not awaited race with an abort.
      if (random.below(2) === 0) await sent;
    }
    await stage.maybeStall(random);
    if (random.below(4) === 0) throw deliberateAbort;
  });
}

export function copyOf(value: string): string {
  return `copy of ${value}`;
}

/** One member of the group that copies the events. It runs until the workload stops. */
export function runTransformer(
  stage: TransactionStage,
  name: string,
  identity: { readonly transactionalId?: string },
): Promise<void> {
  return stage.runProcesses(
    name,
    () => stage.phase === 'stopped',
    async (client, host, random) => {
      const producer = client.producer({
        ...identity,
        transactionTimeoutMs: Math.max(1_000, stage.plan.timeoutMs),
      });
      const consumer = client.consumer({
        group: 'tx-copier',
        topics: [transactionTopics.events],
        from: 'earliest',
        sessionTimeoutMs: 1_000,
        // An operator may delete inputs that the group has not reached.
        onOutOfRange: 'earliest',
      });
      await consumer.transform(
        async (record, transaction) => {
          if (random.below(40) === 0) throw new Error('failed before sending');
          void transaction.send({
            topic: transactionTopics.copies,
            value: copyOf(String(record.value)),
          });
          stage.cluster.world.note(
            `${host} transforms ${record.partition}@${record.offset} ${String(record.value)}`,
          );
          stage.cluster.world.reach('record transformed');
          await stage.maybeStall(random);
          if (random.below(40) === 0) throw new Error('failed after sending');
        },
        {
          producer,
          concurrency: 1 + random.below(3),
          retry: { retries: Infinity, initialDelayMs: 10 },
        },
      );
    },
  );
}
