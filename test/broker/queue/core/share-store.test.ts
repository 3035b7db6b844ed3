import { describe, expect, it } from 'vitest';
import {
  decideOpen,
  decideReplace,
  decideWrite,
  type QueueRecord,
  readBlocks,
} from '../../../../broker/queue/core/share-store.ts';
import { queueMachine } from '../../../../broker/queue/queue-machine.ts';

const share = 'queue/topic/0';
const fenced = /taken over/;

function setUp() {
  const store = queueMachine.initialState();
  const apply = (records: readonly QueueRecord[]): void => {
    for (const record of records) queueMachine.replay(store, record, 0);
  };
  const open = (session: string, leaderEpoch: number) =>
    apply([
      {
        kind: 'head',
        share,
        head: decideOpen(store, {
          owner: 'shop',
          share,
          session,
          leaderEpoch,
          revision: 1,
          partitionCount: 1,
        }),
      },
    ]);
  const write = (session: string, sequence: number) =>
    apply(
      decideWrite(store, {
        share,
        session,
        sequence,
        blocks: [{ block: 0, value: Buffer.of(sequence) }],
      }),
    );
  open('first', 2);
  write('first', 1);
  return { store, apply, open, write };
}

describe('the share store', () => {
  it('fences earlier sessions and earlier leaders', () => {
    const { open, write } = setUp();
    open('second', 3);
    expect(() => write('first', 2)).toThrow(fenced);
    expect(() => open('third', 2)).toThrow(fenced);
  });

  it('ignores a delayed write, and refuses one that follows a lost write', () => {
    const { store, write } = setUp();
    write('first', 2);
    write('first', 1);
    expect(readBlocks(store, { share, session: 'first', fromBlock: 0 })).toEqual([
      { block: 0, value: Buffer.of(2) },
    ]);
    expect(() => write('first', 4)).toThrow(fenced);
  });

  it('keeps nothing of a deleted share partition', () => {
    const { store, apply, write } = setUp();
    apply(decideReplace(store, { share, session: 'first' }));
    expect(store).toEqual(queueMachine.initialState());
    expect(() => write('first', 2)).toThrow(fenced);
  });
});
