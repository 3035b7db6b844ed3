import { describe, expect, it } from 'vitest';
import { encodeGroupRecord } from '../../../../broker/coordinator/group/record-codec.ts';
import type { StoredRecord } from '../../../../broker/coordinator/runtime/state-machine.ts';
import { BatchBuilder } from '../../../../proto/records/batch-builder.ts';
import { loadShard } from '../group/shard-fixture.ts';

const head = encodeGroupRecord({ kind: 'head', group: 'g', generation: 4, assignor: 'range' });
const spoiled = { key: head.key, value: Buffer.of(0xff) };
const unknown = { key: Buffer.of(8, 99), value: Buffer.of(8, 1) };

function batchOf(...records: StoredRecord[]): Buffer {
  const builder = new BatchBuilder({ maxBytes: 1000 });
  for (const { key, value } of records) builder.append(0, key, value);
  return builder.seal();
}

describe('CoordinatorShard', () => {
  it('lists unknown and malformed records instead of serving without them', async () => {
    const { shard } = await loadShard([batchOf(head, spoiled, unknown)]);
    expect(shard.unreadable?.list(10)).toMatchObject([
      { subject: 'group "g"' },
      { subject: 'key 0x0863' },
    ]);
    await expect(shard.read('g', () => 0)).rejects.toThrow('highwater cluster health');
  });

  it('ignores unreadable records that compaction would remove', async () => {
    const { shard } = await loadShard([
      batchOf(spoiled, unknown, head, { ...unknown, value: null }),
    ]);
    expect(shard.isReady).toBe(true);
  });

  it('loads after a repair, whether or not the log has been compacted since', async () => {
    const before = batchOf(head, spoiled, unknown);
    const { shard, log, time } = await loadShard([before]);
    const repairing = shard.discardUnreadable();
    await time.advance(1);
    log.acknowledge();
    await repairing;
    for (const batches of [log.batches, log.batches.slice(1)]) {
      const repaired = (await loadShard(batches)).shard;
      expect(repaired.isReady).toBe(true);
      expect([...repaired.peekAll()]).toMatchObject([{ group: 'g', generation: 5 }]);
    }
  });
});
