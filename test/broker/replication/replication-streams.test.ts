import { describe, expect, it } from 'vitest';
import type { Input } from '../../../broker/replication/core/inputs.ts';
import type { Replica } from '../../../broker/replication/replica.ts';
import { ReplicationStreams } from '../../../broker/replication/replication-streams.ts';
import { nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import { noPeers } from '../../support/no-peers.ts';
import { scriptedLeader } from './support/scripted-leader.ts';

const leader = nodeId(1);

/** A leader that rejects every other open request. */
function flakyLeader(nowMs: () => number) {
  const openedAt: number[] = [];
  const endpoint = scriptedLeader(({ slot, stream, leaderEpoch: epoch }, send) => {
    openedAt.push(nowMs());
    const isRejected = openedAt.length % 2 === 1;
    const result = isRejected
      ? ({ kind: 'refused', value: 'UNKNOWN_LEADER_EPOCH' } as const)
      : ({ kind: 'diverging', value: { epoch, endOffset: offset(0) } } as const);
    send({ opened: [{ slot, stream, leaderEpoch: epoch, result }] });
  });
  return { endpoint, openedAt };
}

describe('ReplicationStreams', () => {
  it('resets the reconnect backoff whenever the leader accepts a replication request', async () => {
    const time = new VirtualTime();
    const { endpoint, openedAt } = flakyLeader(() => time.now());
    const streams = new ReplicationStreams({
      endpoint,
      clock: time.clock,
      logger: silentLogger,
      lookup: () => undefined,
      addressOf: () => ({ nodeId: leader, host: 'localhost', port: 1 }),
      reassignments: { bytesPerSecond: 0, isThrottled: () => false },
    });
    let stream = 0;
    const open = (): void =>
      streams.open(replica as Replica, {
        kind: 'open-stream',
        leader,
        leaderEpoch: leaderEpoch(1),
        brokerEpoch: brokerEpoch(1),
        stream: ++stream,
        lastEpoch: undefined,
        logEndOffset: offset(0),
        partitionEpoch: partitionEpoch(1),
      });
    const replica: Pick<Replica, 'topicId' | 'partition' | 'step'> = {
      topicId: topicId('00000000-0000-4000-8000-000000000001'),
      partition: partitionNumber(0),
      step({ kind }: Input) {
        if (kind === 'stream-closed') streams.scheduleReopen(replica as Replica, leader);
        else open();
      },
    };
    open();
    await time.runUntil(() => openedAt.length >= 40, 60_000);
    streams.close();
    const pauses = openedAt.slice(1).map((at, index) => at - (openedAt[index] ?? 0));
    expect(Math.max(...pauses)).toBeLessThan(50);
  });

  it('logs a warning when the target of a leadership transfer is unreachable', async () => {
    const emitted: unknown[] = [];
    const time = new VirtualTime();
    const { clock } = time;
    const streams = new ReplicationStreams({
      endpoint: {
        ...noPeers,
        open(_to, _kind, handlers) {
          clock.soon(() => handlers.onClose('unreachable'));
          return { send: () => true, consumed() {}, close() {} };
        },
      },
      clock,
      logger: { ...silentLogger, warn: (event, _text, fields) => emitted.push([event, fields]) },
      lookup: () => undefined,
      addressOf: () => ({ nodeId: leader, host: 'localhost', port: 1 }),
      reassignments: { bytesPerSecond: 0, isThrottled: () => false },
    });
    streams.whenReachable(leader, () => emitted.push('reached'));
    await time.advance(10);
    expect(emitted).toEqual([
      ['successor-unreachable', { successor: leader, reason: 'unreachable' }],
    ]);
  });
});
