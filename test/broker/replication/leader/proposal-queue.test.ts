import { describe, expect, it } from 'vitest';
import { takeOnePerReplica } from '../../../../broker/replication/leader/proposal-queue.ts';
import { partitionNumber, topicId } from '../../../../proto/model/ids.ts';
import { uuid } from '../../../proto/metadata/metadata-builders.ts';

describe('takeOnePerReplica', () => {
  it('takes one entry per replica and keeps the rest in order', () => {
    const replica = (partition: number) => ({
      topicId: topicId(uuid(1)),
      partition: partitionNumber(partition),
    });
    const [a, b] = [replica(0), replica(1)];
    const entries = [
      { replica: a, proposal: 2 },
      { replica: a, proposal: 3 },
      { replica: b, proposal: 1 },
      { replica: a, proposal: undefined },
    ];
    const first = takeOnePerReplica(entries);
    expect(first.taken).toEqual([entries[0], entries[2]]);
    expect(first.left).toEqual([entries[1], entries[3]]);
    const second = takeOnePerReplica(first.left);
    expect(second.taken).toEqual([entries[1]]);
    expect(takeOnePerReplica(second.left)).toEqual({ taken: [entries[3]], left: [] });
  });
});
