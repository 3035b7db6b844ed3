/** Scenarios in which a node has fewer file descriptors than it has logs (rule descriptor-budget). */
import { deepStrictEqual, match, ok, strictEqual } from 'node:assert';
import { readAll } from '../../client/support/records.ts';
import { allOf, failWith, nth, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { createScraper, startCluster } from './setup.ts';

const partitions = 24;

/** Starts one node that may open three segment files, and whose reads all go to the disk. */
async function start(flush: 'ack' | 'os') {
  const bounds = { maxOpenFiles: 3, tailCacheBytes: 0 };
  const { world, cluster, client } = await startCluster(['broker,controller'], 2_000, { bounds });
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 120_000);
  const [node] = cluster.nodes;
  ok(node);
  await run(client.admin.createTopic({ name: 'wide', partitions, config: { flush } }));
  const producer = client.producer();
  const writeAll = (value: string) =>
    producer.sendBatch(
      Array.from({ length: partitions }, (_, partition) => ({ topic: 'wide', partition, value })),
    );
  const count = async () => (await run(readAll(client, { topic: 'wide', follow: false }))).length;
  return { world, node, client, run, writeAll, count };
}

export async function expectWideWritesSurvive(flush: 'ack' | 'os'): Promise<void> {
  const { world, node, run, writeAll, count } = await start(flush);
  for (const round of [1, 2, 3]) {
    await run(writeAll(`round ${round}`));
    strictEqual(await count(), round * partitions);
    await world.time.advance(round === 2 ? 30_000 : 0);
  }
  ok(((await createScraper(world)(node, 'log_file_waits_total')) ?? 0) > 0);
  strictEqual(node.starts, 1);
  if (flush === 'os') node.kill();
  else node.losePower();
  node.start();
  strictEqual(await count(), 3 * partitions, 'rule descriptor-budget: a closed file lost records');
}

/** At flush=os, no acknowledgement waits for a flush, so only the one before closing can fail. */
export async function expectFailedCloseIsFatal(): Promise<void> {
  const { world, node, writeAll } = await start('os');
  node.disk.faults.add(allOf(onOperation('sync'), onPath(/\.log$/), nth(1)), failWith('EIO'));
  writeAll('a').catch(() => undefined);
  await world.time.advance(1_000);
  strictEqual(node.starts, 2, 'rule descriptor-budget: the node carried on after a failed flush');
}

/** No file can be opened for three times as long as a hung disk takes to stop a node. */
export async function expectShortageSurvived(errno: 'EMFILE' | 'ENFILE'): Promise<void> {
  const { world, node, client, run, writeAll, count } = await start('ack');
  // A log that cannot be listed is not loaded, and so never gets as far as opening its file.
  const failing = errno === 'EMFILE' ? onOperation('open') : onOperation('list', 'sync-directory');
  const shortage = node.disk.faults.add(failing, failWith(errno));
  const writing = writeAll('a');
  writing.catch(() => undefined);
  await world.time.advance(2_000);
  const { problems } = await run(client.admin.health());
  match(
    problems.join(),
    /Node 1 has reached .* file descriptors.*ulimit/,
    'rule descriptor-budget: not reported',
  );
  await world.time.advance(60_000);
  strictEqual(node.starts, 1, `rule descriptor-budget: ${errno} stopped the node`);
  shortage.remove();
  await run(writing);
  strictEqual(await count(), partitions);
  await world.time.advance(60_000);
  deepStrictEqual((await run(client.admin.health())).problems, []);
}
