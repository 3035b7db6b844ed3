import { describe, expect, it } from 'vitest';
import {
  emptyGroup,
  type GroupRecord,
  type Groups,
  replay,
} from '../../../../../broker/coordinator/group/core/group-state.ts';
import {
  decideCommit,
  decideDelete,
  decideExpiry,
  decideOffsetDeletion,
} from '../../../../../broker/coordinator/group/core/offsets.ts';
import {
  decideTransactionEnd,
  unstablePartitions,
} from '../../../../../broker/coordinator/group/core/pending-offsets.ts';
import {
  decodeGroupRecord,
  encodeGroupRecord,
} from '../../../../../broker/coordinator/group/record-codec.ts';
import { emptyImage } from '../../../../../proto/metadata/image.ts';
import { producerId } from '../../../../../proto/model/ids.ts';
import { producerEpoch } from '../../../../../proto/model/offset.ts';
import { commitRequest, key } from '../coordinator-fixture.ts';

/** A group whose records all pass through the codec, as in a failover. */
function storedGroup() {
  const groups: Groups = new Map();
  const state = () => groups.get('g') ?? emptyGroup('g');
  const apply = (records: readonly GroupRecord[]): void => {
    for (const stored of records.map(encodeGroupRecord))
      replay(groups, decodeGroupRecord(stored.key, stored.value) ?? expect.unreachable(), 0);
  };
  return {
    state,
    apply,
    commit: (at: number, producer?: number) => {
      const transaction =
        producer === undefined
          ? undefined
          : { producerId: producerId(producer), producerEpoch: producerEpoch(0) };
      apply(decideCommit(state(), { ...commitRequest('', -1, at), transaction }).records);
    },
    end: (producer: number, isCommit: boolean) =>
      apply(decideTransactionEnd(state(), producerId(producer), isCommit)),
    position: () =>
      unstablePartitions(state()).has(key) ? 'unstable' : state().offsets.get(key)?.offset,
  };
}

describe('pending offsets', () => {
  it.each([
    [true, 2],
    [false, 1],
  ])('are unstable until their marker (commit: %s)', (isCommit, expected) => {
    const { commit, end, position } = storedGroup();
    commit(1);
    commit(2, 7);
    expect(position()).toBe('unstable');
    end(7, isCommit);
    expect(position()).toBe(expected);
  });

  it.each([undefined, 8])('do not overwrite a later commit (of producer %s)', (later) => {
    const { commit, end, position } = storedGroup();
    commit(1, 7);
    commit(2, later);
    end(8, true);
    end(7, true);
    expect(position()).toBe(2);
  });

  it('do not bring back an offset that was deleted before their marker', () => {
    const { apply, commit, end, position, state } = storedGroup();
    commit(1, 7);
    apply(decideOffsetDeletion(state(), [key], new Set()).records);
    end(7, true);
    expect(position()).toBeUndefined();
  });

  it('keep their group from being deleted or expired', () => {
    const { commit, state } = storedGroup();
    commit(1, 7);
    expect(decideDelete(state())).toMatchObject({ code: 'GROUP_NOT_EMPTY' });
    expect(decideExpiry(state(), emptyImage.topics, { nowMs: 9, retentionMs: 1 })).toEqual([]);
  });
});
