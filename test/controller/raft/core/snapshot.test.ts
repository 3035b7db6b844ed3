import { describe, expect, it } from 'vitest';
import type { Envelope } from '../../../../controller/raft/core/messages.ts';
import { logIndex } from '../../../../proto/model/offset.ts';
import { crc32c } from '../../../../proto/records/crc32c.ts';
import { CoreCluster, voterOf } from '../scenarios/core-cluster.ts';

const isChunk = ({ body }: Envelope): boolean => body.kind === 'snapshot-chunk';
const withoutThird = (from: number, to: number): boolean => from !== 3 && to !== 3;

/** Member 1 leads, and the first of ten chunks is in flight to member 3. */
function startTransfer() {
  const cluster = new CoreCluster();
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
    /** Runs the leader's timer for `times` heartbeat intervals. Five make one election timeout. */
    beat: (times: number, arrives: (from: number, to: number) => boolean): void => {
      for (let i = 0; i < times; i++) {
        cluster.now += 200;
        cluster.input(1, { kind: 'timer' });
        cluster.deliver(arrives);
      }
    },
  };
}

describe('Raft snapshot transfer', () => {
  it('does not resend a chunk that is still in flight on a slow link', () => {
    const { cluster, chunks, beat } = startTransfer();
    beat(20, withoutThird);
    expect(chunks()).toBe(1);
    cluster.deliver(() => true);
    expect(cluster.output).toContain('3 installs a snapshot at 2');
  });

  it('resends a lost chunk', () => {
    const { cluster, beat } = startTransfer();
    cluster.drop(() => true);
    beat(6, () => true);
    expect(cluster.output).toContain('3 installs a snapshot at 2');
  });

  it('sends only one chunk in response to duplicate acknowledgements', () => {
    const { cluster, chunks } = startTransfer();
    // Simulates a stream that regains credit: its buffered chunk still arrives.
    cluster.input(1, { kind: 'peer-lost', peer: voterOf(3).id });
    expect(chunks()).toBe(2);
    cluster.deliver((_, to) => to === 3);
    cluster.deliver((from) => from === 3);
    expect(chunks()).toBe(1);
  });
});
