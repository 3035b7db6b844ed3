/** One writer updates and deletes a few keys. Every replica must end with the latest value of each. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, HighwaterError } from '../../../../client/index.ts';
import { replicationFactor } from '../faults/fault.ts';
import { auditTable, type TableRecord, type TableWrite } from './compaction-audit.ts';
import type { RunningWorkload, WorkloadContext } from './optional-workload.ts';
import { Progress } from './progress.ts';

const topic = 'table';
const keyCount = 60;
/** Half of the keys change so rarely that their tombstones expire in between. */
const rareKeyOdds = 40;
const padding = '.'.repeat(1_000);

export async function startCompactionWorkload({
  client,
  random,
}: WorkloadContext): Promise<RunningWorkload> {
  const config = {
    'cleanup.policy': 'compact',
    'segment.bytes': 64 * 1024,
    'min.cleanable.dirty.ratio': 0.3,
    'delete.retention.ms': 5_000,
    'remote.storage.enable': true,
  } as const;
  await client.admin.createTopic({ name: topic, partitions: 1, replicationFactor, config });
  const writes: TableWrite[] = [];
  const progress = new Progress(['writer']);
  const stop = new AbortController();

  const write = async (): Promise<void> => {
    await using producer = client.producer();
    while (!stop.signal.aborted) {
      const key = `key-${random.below(random.below(rareKeyOdds) === 0 ? keyCount : keyCount / 2)}`;
      const value = random.below(3) === 0 ? null : `${writes.length}${padding}`;
      try {
        const { offset } = await producer.send({ topic, key, value });
        writes.push({ key, value, offset: Number(offset) });
        progress.mark('writer');
      } catch (caught) {
        if (HighwaterError.from(caught).mayHaveBeenApplied) writes.push({ key, value });
      }
      await sleep(random.below(60));
    }
  };
  const writing = write();

  return {
    async finish() {
      const activity = progress.report();
      stop.abort();
      await writing;
      const replicas = await readReplicas(client);
      const kept = Math.max(...Array.from(replicas.values(), ({ length }) => length));
      const violations = [...activity.violations];
      if (kept >= writes.length) violations.push('inconclusive run: a replica was never compacted');
      for (const [node, log] of replicas)
        violations.push(...auditTable(writes, log).map((text) => `node ${node}: ${text}`));
      return {
        summary: `${writes.length} writes, at most ${kept} kept${activity.summary}`,
        violations,
      };
    },
  };
}

/** Reads each replica up to the leader's high watermark. */
async function readReplicas(client: Client): Promise<Map<number, TableRecord[]>> {
  const { partitions } = await client.admin.describeTopic(topic);
  const logs = new Map<number, TableRecord[]>();
  for (const node of partitions[0]?.replicas ?? []) {
    const log: TableRecord[] = [];
    const signal = AbortSignal.timeout(120_000);
    const range = { topic, from: 'earliest', to: 'latest', level: 'any' } as const;
    for await (const { key, value, offset } of client.reader({ ...range, readFrom: node, signal }))
      log.push({ key: String(key), value: value && String(value), offset: Number(offset) });
    signal.throwIfAborted();
    logs.set(node, log);
  }
  return logs;
}
