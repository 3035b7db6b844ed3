import { expect, it } from 'vitest';
import {
  emptyGroup,
  partitionKey,
} from '../../../../../broker/coordinator/group/core/group-state.ts';
import { decideCommit } from '../../../../../broker/coordinator/group/core/offsets.ts';
import { leaderEpoch, offset } from '../../../../../proto/model/offset.ts';
import { topicNumber } from '../group-builders.ts';

it('writes the last offset alone of a partition that a commit names again and again (F32)', () => {
  const offsets = [7, 9, 8].map((at) => ({
    partition: partitionKey(topicNumber('a'), 0),
    offset: offset(at),
    leaderEpoch: leaderEpoch(1),
    note: '',
    committedAtMs: 0,
  }));
  expect(decideCommit(emptyGroup('g'), { member: '', generation: 0, offsets })).toMatchObject({
    refusals: [undefined, undefined, undefined],
    records: [{ offset: { offset: 8 } }],
  });
});
