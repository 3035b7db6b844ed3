import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { parseSegmentFileName } from '../../../broker/storage/segment/segment-files.ts';
import { connect } from '../../../client/index.ts';
import { until } from '../../../tools/testing/cluster-view.ts';
import { ProcessCluster, type ProcessNode } from '../../support/process-cluster.ts';

const keys = 10_000_000;
const records = 3 * keys;
const topic = 'changelog';

function activeSegmentBase(node: ProcessNode): number {
  const paths = readdirSync(join(node.data, 'logs'), { recursive: true, encoding: 'utf8' });
  return Math.max(...paths.map((path) => parseSegmentFileName(basename(path)) ?? 0));
}

function peakResidentBytes(node: ProcessNode): number {
  return (
    1024 * Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${node.pid}/status`, 'utf8'))?.[1])
  );
}

it('compacts ten million keys, each written three times, with default settings in under 600 MB', {
  timeout: 1_800_000,
}, async ({ skip }) => {
  skip(process.platform !== 'linux', 'peak memory is read from /proc');
  const cluster = await ProcessCluster.start({ nodes: 1 });
  onTestFinished(() => cluster.stop());
  const node = cluster.node(1);
  await using client = await connect({ brokers: cluster.brokers, logger: false });
  const config = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': 0 } as const;
  await client.admin.createTopic({ name: topic, partitions: 1, config });
  const producer = client.producer();
  const value = Buffer.alloc(100, 'v');
  for (let from = 0; from < records; from += 20_000) {
    const record = (_: unknown, at: number) => ({ topic, key: `${(from + at) % keys}`, value });
    await producer.sendBatch(Array.from({ length: 20_000 }, record));
  }

  const closedEnd = activeSegmentBase(node);
  expect(closedEnd).toBeGreaterThan(0.9 * records);
  await until(
    async () => (await node.metric('highwater_compaction_records_dropped_total')) ?? 0,
    (dropped) => dropped >= closedEnd - keys,
    'the closed segments to be compacted',
    1_200_000,
  );

  // The latest closed record of each key is one of the last `keys` before the active segment.
  let expected = closedEnd - keys;
  for await (const { offset, key } of client.reader({ topic, follow: false })) {
    if (Number(offset) !== expected || String(key) !== `${expected % keys}`) break;
    expected++;
  }
  expect(expected).toBe(records);
  console.log(`peak memory: ${Math.round(peakResidentBytes(node) / 1e6)} MB`);
  expect(peakResidentBytes(node)).toBeLessThan(600e6);
});
