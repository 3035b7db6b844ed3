import { describe, expect, it } from 'vitest';
import { ShareSessions } from '../../../../../broker/listeners/kafka/share/sessions.ts';
import { kafkaErrors } from '../../../../../proto/kafka/error-codes.ts';
import { partitionNumber } from '../../../../../proto/model/ids.ts';
import { createStatePools } from '../../../../support/state-pools.ts';
import { topicIdFor } from '../../../coordinator/group/group-builders.ts';

const partitions = (...numbers: number[]) =>
  numbers.map((number) => ({ topicId: topicIdFor('a'), partition: partitionNumber(number) }));
const worker = (memberId: string) => ({ queue: 'q', memberId });
const limitReached = { errorCode: kafkaErrors.SHARE_SESSION_LIMIT_REACHED };

/** A principal has room for two empty sessions. */
function fixture() {
  const sessions = new ShareSessions();
  const pools = createStatePools(undefined, 64 * 1024);
  const lost: string[] = [];
  const step = (memberId: string, epoch: number, added: number[] = [], forgotten: number[] = []) =>
    sessions.advance(worker(memberId), {
      epoch,
      added: partitions(...added),
      forgotten: partitions(...forgotten),
    });
  const connect = (name = 'shop') => {
    const socket = new AbortController();
    const owner = { closed: socket.signal };
    const open = (memberId: string) => {
      sessions.open(worker(memberId), owner, pools.openSession({ name }), () =>
        lost.push(memberId),
      );
      return step(memberId, 0);
    };
    return { open, close: () => socket.abort() };
  };
  return { lost, step, connect };
}

describe('ShareSessions', () => {
  it('remembers partitions, and accepts each epoch once', () => {
    const { connect, step } = fixture();
    connect().open('a');
    step('a', 1, [0, 1]);
    expect(step('a', 1, [5])).toMatchObject({ errorCode: kafkaErrors.INVALID_SHARE_SESSION_EPOCH });
    expect(step('a', 2, [2], [0])).toEqual(partitions(1, 2));
    step('a', -1);
    expect(step('a', 3)).toMatchObject({ errorCode: kafkaErrors.SHARE_SESSION_NOT_FOUND });
  });

  it('ends a session with its connection, unless it was reopened on another', () => {
    const { connect, lost, step } = fixture();
    const first = connect();
    first.open('a');
    first.open('b');
    connect().open('b');
    first.close();
    expect(lost).toEqual(['a']);
    expect(step('b', 1)).toEqual([]);
  });

  it('limits the sessions of a principal across its connections', () => {
    const { connect } = fixture();
    const greedy = connect();
    expect(['a', 'b'].map(greedy.open)).toEqual([[], []]);
    expect(connect().open('late')).toMatchObject(limitReached);
    expect(connect('hr').open('other')).toEqual([]);
    greedy.close();
    expect(connect().open('late')).toEqual([]);
  });
});
