/** How many chunks of a snapshot are on the way to a member whose link is slow, or loses one. */
import { expect, it } from 'vitest';
import type { Envelope } from '../../../../controller/raft/core/messages.ts';
import { everyRule } from '../../../../controller/raft/core/rules.ts';
import { logIndex } from '../../../../proto/model/offset.ts';
import { crc32c } from '../../../../proto/records/crc32c.ts';
import { CoreCluster, voterOf } from '../../../scenario/raft/core-cluster.ts';

const isChunk = ({ body }: Envelope): boolean => body.kind === 'snapshot-chunk';
const withoutThird = (from: number, to: number): boolean => from !== 3 && to !== 3;

/** Member 1 leads, and the first of ten chunks is on the way to member 3. */
function sending() {
  const cluster = new CoreCluster(everyRule);
  cluster.form([1, 2, 3]);
  cluster.crash(3);
  cluster.timeout(1);
  cluster.deliver(() => true);
  const data = new Uint8Array(80);
  cluster.input(1, { kind: 'snapshot-taken', index: logIndex(2), data, checksum: crc32c(data) });
  cluster.drop(() => true);
  cluster.restart(3);
  return {
    cluster,
    chunks: () => cluster.messages.filter(isChunk).length,
    /** So many heartbeats long, five to an election; only the leader looks at the clock. */
    beat: (times: number, arrives: (from: number, to: number) => boolean): void => {
      for (let i = 0; i < times; i++) {
        cluster.now += 200;
        cluster.input(1, { kind: 'tick' });
        cluster.deliver(arrives);
      }
    },
  };
}

it('a chunk that is long on the way is not sent again behind itself', () => {
  const { cluster, chunks, beat } = sending();
  beat(20, withoutThird);
  expect(chunks()).toBe(1);
  cluster.deliver(() => true);
  expect(cluster.told).toContain('3 installs a snapshot at 2');
});

it('a chunk that was lost is sent again', () => {
  const { cluster, beat } = sending();
  cluster.drop(() => true);
  beat(6, () => true);
  expect(cluster.told).toContain('3 installs a snapshot at 2');
});

it('of two answers that say the same only one brings a chunk', () => {
  const { cluster, chunks } = sending();
  // As when a stream that was out of credit has some again: what it held still arrives.
  cluster.input(1, { kind: 'peer-lost', peer: voterOf(3).id });
  expect(chunks()).toBe(2);
  cluster.deliver((_, to) => to === 3);
  cluster.deliver((from) => from === 3);
  expect(chunks()).toBe(1);
});
