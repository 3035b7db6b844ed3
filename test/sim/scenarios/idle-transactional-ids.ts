/**
 * Scenarios for transactional IDs that have left the heap (rule idle-ids-keep-state). They run as tests,
 * and against mutants.
 */
import { deepStrictEqual, ok } from 'node:assert';
import { transactionService } from '../../../proto/generated/highwater/v1/transaction.ts';
import {
  addPartitionsToTxnApi,
  endTxnApi,
  listTransactionsApi,
} from '../../../proto/kafka/messages/transactions.ts';
import { transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { namesInPartition } from '../../support/state-pools.ts';
import { kafkaErrorName } from '../cluster/clients/kafka-brokers.ts';
import { ScriptedProducer } from './scripted-producer.ts';
import { startTransactionCluster } from './transaction-cluster.ts';

/** Enough IDs of one coordinator to fill several pages. */
const names = namesInPartition(0, 'sink-', 400);
const [grpcId = '', kafkaId = '', lateId = '', ...fillers] = names;

async function setUp(settings: Readonly<Record<string, string>> = {}) {
  const scenario = await startTransactionCluster({ settings });
  const { cluster, client, run, leaderOf } = scenario;
  await run(
    client.context.calls.call(transactionService.findTransactionCoordinator, {
      transactionalId: grpcId,
    }),
  );
  await scenario.time.advance(500);
  const coordinator = () => leaderOf(transactionsTopic, grpcId);
  const expectReply = async (request: Promise<string>, expected = 'NONE') =>
    deepStrictEqual(await run(request), expected, `rule idle-ids-keep-state: expected ${expected}`);
  const addIds = (ids: readonly string[]) =>
    Promise.all(ids.map((id) => new ScriptedProducer(cluster, id, 2).init())).then((replies) =>
      deepStrictEqual(new Set(replies), new Set(['NONE'])),
    );
  return { ...scenario, coordinator, expectReply, addIds };
}

/** A replaced producer stays fenced, and a repeated commit succeeds, whatever the coordinator went through. */
export async function expectIdleIdsFence(event: 'nothing' | 'failover' | 'restart'): Promise<void> {
  const { cluster, client, run, time, output, coordinator, expectReply, addIds } = await setUp();
  const [zombie, successor] = [0, 1].map(() => client.producer({ transactionalId: grpcId }));
  const [kafkaZombie, kafkaSuccessor] = [0, 1].map(() => new ScriptedProducer(cluster, kafkaId, 2));
  ok(zombie && successor && kafkaZombie && kafkaSuccessor);
  const commit = (producer: typeof zombie, value: string) =>
    producer
      .transaction((tx) => tx.send({ topic: 'out', value }))
      .then(
        () => 'NONE',
        (error: unknown) => HighwaterError.from(error).code,
      );
  await expectReply(commit(zombie, 'a'));
  await expectReply(commit(successor, 'b'));
  await expectReply(kafkaZombie.init());
  await expectReply(kafkaSuccessor.init());
  await expectReply(kafkaSuccessor.write('out', 'c'));
  const beforeCommit = kafkaSuccessor.ref;
  await expectReply(kafkaSuccessor.end('commit'));
  await run(addIds(fillers));

  const stopped = { nothing: [], failover: [coordinator()], restart: cluster.nodes }[event];
  for (const node of stopped) node.kill();
  if (event === 'failover') await time.advance(3_000);
  for (const node of stopped) node.start();
  await time.advance(8_000);

  const reconnected = (ref: ScriptedProducer['ref']) =>
    Object.assign(new ScriptedProducer(cluster, kafkaId, 2), { ref });
  await expectReply(commit(zombie, 'zombie'), 'PRODUCER_FENCED');
  await expectReply(reconnected(kafkaZombie.ref).end('abort'), 'PRODUCER_FENCED');
  await expectReply(
    reconnected(kafkaZombie.ref).write('out', 'zombie', 1),
    'INVALID_PRODUCER_EPOCH',
  );
  await expectReply(reconnected(beforeCommit).end('commit'));
  await expectReply(commit(successor, 'd'));
  deepStrictEqual(await output(), ['a', 'b', 'c', 'd']);
}

/** Requests of the older protocol arrive on a former connection, after their ID has become idle. */
export async function expectIdleIdKeepsConnection(): Promise<void> {
  const { cluster, run, time, coordinator, expectReply } = await setUp();
  const producer = new ScriptedProducer(cluster, lateId, 1);
  const former = await run(cluster.connectKafka(coordinator().id));
  await time.advance(100);
  await expectReply(producer.init());
  await expectReply(producer.addPartitions('out'));
  await expectReply(producer.end('commit'));
  await time.advance(500);
  const topics = [{ name: 'out', partitions: [0] }];
  await run(former.send(addPartitionsToTxnApi, 3, { ...producer.ref, topics }));
  const late = former.send(endTxnApi, 3, { ...producer.ref, committed: true }).then(
    ({ errorCode }) => kafkaErrorName(errorCode),
    () => 'closed',
  );
  ok(
    (await run(late)) !== 'NONE',
    'rule idle-ids-keep-state: a request on a former connection ended a transaction',
  );
}

/** IDs expire after their retention and no sooner, and both protocols list and filter them until then. */
export async function expectIdleIdsListedUntilExpiry(): Promise<void> {
  const retentionMs = 20_000;
  const { cluster, client, run, time, coordinator, expectReply, addIds } = await setUp({
    'transactional-id-retention-ms': String(retentionMs),
  });
  await run(addIds(fillers));
  const open = new ScriptedProducer(cluster, kafkaId, 2);
  await expectReply(open.init());
  await expectReply(open.write('out', 'a'));
  const listed = async (options = {}) =>
    (await run(client.transactions.list(options))).map(({ transactionalId }) => transactionalId);
  const listedByKafka = async (stateFilters: string[]) => {
    using kafka = await run(cluster.connectKafka(coordinator().id));
    const response = await run(kafka.send(listTransactionsApi, 1, { stateFilters }));
    return response.transactionStates.map(({ transactionalId }) => transactionalId);
  };
  await time.advance(retentionMs - 3_000);
  const all = [kafkaId, ...fillers].sort();
  deepStrictEqual(await listed(), all, 'rule idle-ids-keep-state: an ID was forgotten early');
  deepStrictEqual(await listedByKafka([]), all);
  deepStrictEqual(await listedByKafka(['Ongoing']), [kafkaId]);
  deepStrictEqual(await listed({ unfinished: true }), [kafkaId]);
  deepStrictEqual(
    await listed({ contains: 'K-2', limit: 3 }),
    all.filter((id) => id.includes('k-2')).slice(0, 3),
  );
  await time.advance(retentionMs);
  deepStrictEqual(
    await listed(),
    [kafkaId],
    'rule idle-ids-keep-state: expiry must spare only the open transaction',
  );
}
