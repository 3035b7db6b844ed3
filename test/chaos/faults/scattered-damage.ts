/**
 * Damages every replica of a partition at once, each in other batches, so that no log is whole but
 * every record has an intact copy. After a crash, every voter's real Raft log gets damage too.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { lmdbKeyValueOpener } from '../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { oneOf } from '../../fuzz/random.ts';
import { corruptRow } from '../../sim/quorum/damage.ts';
import { flipRandomBit, segmentsIn, waitForRepair } from './corruption-faults.ts';
import { type FaultContext, leastReached, reach, recoveryTimeoutMs } from './fault.ts';
import { killHard } from './process-faults.ts';

export const scatterVariants = ['every replica damaged', 'every replica and voter damaged'];

interface StoredBatch {
  readonly path: string;
  readonly position: number;
  readonly bytes: Buffer;
}

export async function scatterDamage(context: FaultContext): Promise<void> {
  const { cluster, client, random, stats } = context;
  const allReady = () => Promise.all(cluster.nodes.map((node) => node.ready(recoveryTimeoutMs)));
  await allReady();
  const { topicId, partitions } = await client.admin.describeTopic('all');
  const { partition, replicas } = oneOf(random, partitions);
  const logs = replicas.map((id) =>
    oldBatches(join(cluster.node(id).data, 'logs', `${topicId}-${partition}`)),
  );
  if (logs.some(({ length }) => length < 100)) return;
  // Neighbouring batches, two of which have a single intact copy left.
  const first = random.below(Math.min(...logs.map(({ length }) => length)) - replicas.length);
  const victims = logs.flatMap((batches, at) => batches.slice(first + at, first + at + 2));

  const variant = leastReached(context, scatterVariants);
  const hasCrash = variant === 'every replica and voter damaged';
  if (hasCrash) await Promise.all(cluster.nodes.map(({ id }) => killHard(context, id)));
  for (const { path, position, bytes } of victims)
    flipRandomBit(path, random, position + random.below(bytes.length));
  stats.filesCorrupted += replicas.length;
  if (hasCrash) {
    await damageRaftLogs(context);
    for (const node of cluster.nodes) node.start();
    await allReady();
  }
  for (const { path, position, bytes } of victims)
    await waitForRepair(path, () =>
      bytes.equals(readFileSync(path).subarray(position, position + bytes.length)),
    );
  reach(stats, variant);
}

/** Damages another entry on each voter. It spares the last ones, which may have no second copy. */
async function damageRaftLogs({ cluster, random, stats }: FaultContext): Promise<void> {
  const { nodes } = cluster;
  const stores = lmdbKeyValueOpener({ clock: nodeClock });
  for (const [at, { data }] of nodes.entries()) {
    const pick = (indexes: number[]): number => {
      const end = indexes.length - 3 - random.below(20);
      return indexes.findLastIndex((index, row) => row < end && index % nodes.length === at);
    };
    await corruptRow(stores, 'quorum-log', pick, join(data, 'meta'));
    stats.filesCorrupted++;
  }
}

/** The batches in the older half of a log's segments, which are flushed and committed. */
function oldBatches(folder: string): StoredBatch[] {
  const segments = segmentsIn(folder);
  return segments.slice(0, Math.floor((segments.length - 1) / 2)).flatMap((path) => {
    const file = readFileSync(path);
    const batches: StoredBatch[] = [];
    for (let position = 0; position < file.length; ) {
      // The length follows the base offset, and counts neither.
      const end = position + 12 + file.readUInt32BE(position + 8);
      batches.push({ path, position, bytes: file.subarray(position, end) });
      position = end;
    }
    return batches;
  });
}
