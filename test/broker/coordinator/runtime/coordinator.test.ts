import { describe, expect, it } from 'vitest';
import { encodeGroupRecord } from '../../../../broker/coordinator/group/record-codec.ts';
import type { StoredRecord } from '../../../../broker/coordinator/runtime/state-machine.ts';
import { BatchBuilder } from '../../../../proto/records/batch-builder.ts';
import { loadCoordinator } from '../group/coordinator-fixture.ts';

const head = encodeGroupRecord({ kind: 'head', group: 'g', generation: 4, assignor: 'range' });
const spoiled = { key: head.key, value: Buffer.of(0xff) };
const unknown = { key: Buffer.of(8, 99), value: Buffer.of(8, 1) };

function batchOf(...records: StoredRecord[]): Buffer {
  const builder = new BatchBuilder({ maxBytes: 1000 });
  for (const { key, value } of records) builder.append(0, key, value);
  return builder.seal();
}

describe('Coordinator', () => {
  it('lists unknown and malformed records instead of serving without them', async () => {
    const { coordinator } = await loadCoordinator([batchOf(head, spoiled, unknown)]);
    expect(coordinator.unreadable?.list(10)).toMatchObject([
      { subject: 'group "g"' },
      { subject: 'key 0x0863' },
    ]);
    await expect(coordinator.read('g', () => 0)).rejects.toThrow('highwater cluster health');
  });

  it('ignores unreadable records that compaction would remove', async () => {
    const { coordinator } = await loadCoordinator([
      batchOf(spoiled, unknown, head, { ...unknown, value: null }),
    ]);
    expect(coordinator.isReady).toBe(true);
  });

  it('loads after a repair, whether or not the log has been compacted since', async () => {
    const before = batchOf(head, spoiled, unknown);
    const { coordinator, log, time } = await loadCoordinator([before]);
    const repairing = coordinator.discardUnreadable();
    await time.advance(1);
    log.acknowledge();
    await repairing;
    for (const batches of [log.batches, log.batches.slice(1)]) {
      const repaired = (await loadCoordinator(batches)).coordinator;
      expect(repaired.isReady).toBe(true);
      expect([...repaired.peekAll()]).toMatchObject([{ group: 'g', generation: 5 }]);
    }
  });
});
