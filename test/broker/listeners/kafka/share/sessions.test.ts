import { describe, expect, it } from 'vitest';
import { ShareSessions } from '../../../../../broker/listeners/kafka/share/sessions.ts';
import { kafkaErrors } from '../../../../../proto/kafka/error-codes.ts';
import { partitionNumber } from '../../../../../proto/model/ids.ts';
import { topicIdFor } from '../../../coordinator/group/group-builders.ts';

const partitions = (...numbers: number[]) =>
  numbers.map((number) => ({ topicId: topicIdFor('a'), partition: partitionNumber(number) }));
const worker = (memberId: string) => ({ queue: 'q', memberId });
const limitReached = { errorCode: kafkaErrors.SHARE_SESSION_LIMIT_REACHED };

/** A connection has capacity for two empty sessions, and the broker for sixteen. */
function fixture() {
  const sessions = new ShareSessions(32 * 1024);
  const lost: string[] = [];
  const step = (memberId: string, epoch: number, added: number[] = [], forgotten: number[] = []) =>
    sessions.advance(worker(memberId), {
      epoch,
      added: partitions(...added),
      forgotten: partitions(...forgotten),
    });
  const connect = (serial: number) => {
    const socket = new AbortController();
    const owner = { serial, closed: socket.signal };
    const open = (memberId: string) => {
      sessions.open(worker(memberId), owner, () => lost.push(memberId));
      return step(memberId, 0);
    };
    return { open, close: () => socket.abort() };
  };
  return { lost, step, connect };
}

describe('ShareSessions', () => {
  it('remembers partitions, and accepts each epoch once', () => {
    const { connect, step } = fixture();
    connect(1).open('a');
    step('a', 1, [0, 1]);
    expect(step('a', 1, [5])).toMatchObject({ errorCode: kafkaErrors.INVALID_SHARE_SESSION_EPOCH });
    expect(step('a', 2, [2], [0])).toEqual(partitions(1, 2));
    step('a', -1);
    expect(step('a', 3)).toMatchObject({ errorCode: kafkaErrors.SHARE_SESSION_NOT_FOUND });
  });

  it('ends a session with its connection, unless it was reopened on another', () => {
    const { connect, lost, step } = fixture();
    const first = connect(1);
    first.open('a');
    first.open('b');
    connect(2).open('b');
    first.close();
    expect(lost).toEqual(['a']);
    expect(step('b', 1)).toEqual([]);
  });

  it('limits the memory of each connection and of the broker', () => {
    const { connect } = fixture();
    const greedy = connect(0);
    expect(['a', 'b', 'c'].map(greedy.open)).toMatchObject([[], [], limitReached]);
    for (let serial = 1; serial <= 14; serial++)
      expect(connect(serial).open(`m${serial}`)).toEqual([]);
    expect(connect(15).open('late')).toMatchObject(limitReached);
    greedy.close();
    expect(connect(16).open('late')).toEqual([]);
  });
});
