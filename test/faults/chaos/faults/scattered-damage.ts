/**
 * Damages every replica of a partition at once, each in other batches, so that no log is whole but
 * every record has an intact copy. After a crash, every voter's real Raft log gets damage too.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { lmdbKeyValueOpener } from '../../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { corruptRow } from '../../../sim/quorum/damage.ts';
import { oneOf } from '../../fuzz/random.ts';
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
  // A replica that was just rebuilt may not have flushed all of its old segments.
  const shared = [...(logs[0]?.keys() ?? [])].filter((at) => logs.every((log) => log.has(at)));
  if (shared.length < 100) return;
  // Neighbouring batches, two of which have a single intact copy left.
  const first = random.below(shared.length - replicas.length);
  const victims = logs.flatMap((log, at) =>
    shared.slice(first + at, first + at + 2).flatMap((baseOffset) => log.get(baseOffset) ?? []),
  );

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
  // Automatic repair moves the replicas of a node that is slow to start.
  for (const { path, position, bytes } of victims)
    await waitForRepair(
      path,
      () =>
        !existsSync(dirname(path)) ||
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

/** The batches in the older half of a log's segments, which are committed, by base offset. */
function oldBatches(folder: string): Map<bigint, StoredBatch> {
  const segments = segmentsIn(folder);
  const batches = new Map<bigint, StoredBatch>();
  for (const path of segments.slice(0, Math.floor((segments.length - 1) / 2))) {
    const file = readFileSync(path);
    // A batch starts with 8 bytes of base offset and 4 of length, which counts neither.
    for (let position = 0; position + 12 <= file.length;) {
      const bytes = file.subarray(position, position + 12 + file.readUInt32BE(position + 8));
      batches.set(bytes.readBigUInt64BE(), { path, position, bytes });
      position += bytes.length;
    }
  }
  return batches;
}
