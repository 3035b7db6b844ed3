import { beforeEach, describe, expect, it } from 'vitest';
import {
  LeadershipProver,
  type ProvedReplica,
} from '../../../../broker/api/fetch/leadership-prover.ts';
import { latestOffset } from '../../../../broker/replication/core/reading.ts';
import type { ReplicaState } from '../../../../broker/replication/core/state.ts';
import type { Failure } from '../../../../proto/generated/highwater/v1/common.ts';
import {
  type FetchResponse,
  fetchService,
  type ReadLevel,
} from '../../../../proto/generated/highwater/v1/fetch.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { nodeId, partitionNumber } from '../../../../proto/model/ids.ts';
import {
  leaderEpoch,
  offset,
  partitionEpoch,
  type Revision,
  revision,
} from '../../../../proto/model/offset.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';
import { after, state, theTopic, topicWith } from '../../../proto/metadata/metadata-builders.ts';
import { MemoryRpcFixture } from '../../../support/rpc/memory-rpc-fixture.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';
import { topic } from '../../storage/log-world.ts';
import { FakeMetadata, serveApi, singlePartition } from '../api-fixture.ts';

describe('leadership check for linearizable reads', () => {
  let time: VirtualTime;
  let source: FakeMetadata;
  let roundTrips: ((committed: Revision | Promise<never>) => void)[];
  let prover: LeadershipProver;
  let notifyChange: () => void;
  let cancel: () => void;
  const leader = { kind: 'leader', epoch: leaderEpoch(4), epochStart: offset(10) };
  let replica: { role: object; highWatermark: number };
  let outcome: string | undefined;

  beforeEach(() => {
    time = new VirtualTime();
    source = new FakeMetadata();
    source.publish(after(source.image, topicWith(state([1, 2], { leaderEpoch: leaderEpoch(4) }))));
    roundTrips = [];
    prover = new LeadershipProver({
      nodeId: nodeId(1),
      metadata: source,
      clock: time.clockFor('leader'),
      controller: { committedRevision: () => new Promise((resolve) => roundTrips.push(resolve)) },
    });
    replica = { role: leader, highWatermark: 10 };
    outcome = undefined;
  });

  async function requestProof(): Promise<void> {
    const state = replica as unknown as ReplicaState;
    const partition = {
      topicId: theTopic,
      partition: partitionNumber(0),
      logEndOffset: 10,
      get leadership() {
        return state.role.kind === 'leader' ? state.role : undefined;
      },
      reader: {
        get latestOffset() {
          return latestOffset(state);
        },
        onceChanged: (callback: () => void) => {
          notifyChange = callback;
          return () => undefined;
        },
      },
    };
    const pending = prover.prove(partition as unknown as ProvedReplica);
    cancel = pending.cancel;
    pending.done.then(
      () => {
        outcome = 'led';
      },
      (error: unknown) => {
        outcome = HighwaterError.from(error).code;
      },
    );
    await time.advance(1);
  }

  /** Completes the controller round trip in flight with this committed revision. */
  async function committed(at: number): Promise<void> {
    roundTrips.shift()?.(revision(at));
    await time.advance(1);
  }

  it('succeeds once the broker has the latest committed metadata revision', async () => {
    await requestProof();
    expect(outcome).toBeUndefined();
    await committed(source.image.revision);
    expect(outcome).toBe('led');
  });

  it('fails with NOT_LEADER on a deposed leader that has not noticed yet', async () => {
    const deposed = after(
      source.image,
      record('electionStarted', {
        topicId: theTopic,
        state: state([1, 2], {
          leader: undefined,
          leaderEpoch: leaderEpoch(5),
          partitionEpoch: partitionEpoch(2),
          electionCause: 'leader-lost',
        }),
      }),
    );
    await requestProof();
    await committed(deposed.revision);
    expect(outcome).toBeUndefined();
    source.publish(deposed);
    await time.advance(1);
    expect(outcome).toBe('NOT_LEADER');
  });

  it('fails with NOT_LEADER when the broker was re-elected but the replica is in an older epoch', async () => {
    replica.role = { ...leader, epoch: leaderEpoch(2) };
    await requestProof();
    await committed(source.image.revision);
    expect(outcome).toBe('NOT_LEADER');
  });

  it('does not reuse a controller query that was sent before the read arrived', async () => {
    await requestProof();
    await requestProof();
    expect(roundTrips).toHaveLength(1);
    await committed(source.image.revision);
    expect(roundTrips).toHaveLength(1);
    outcome = undefined;
    await committed(source.image.revision);
    expect(outcome).toBe('led');
  });

  it('waits until the high watermark of a new leader reaches the start of its epoch', async () => {
    replica.highWatermark = 9;
    await requestProof();
    await committed(source.image.revision);
    expect(outcome).toBeUndefined();
    replica.highWatermark = 10;
    notifyChange();
    await time.advance(1);
    expect(outcome).toBe('led');
  });

  it('fails with NOT_LEADER when a new leader is deposed while waiting for its high watermark', async () => {
    replica.highWatermark = 9;
    await requestProof();
    await committed(source.image.revision);
    replica.role = { kind: 'follower', epoch: leaderEpoch(5) };
    notifyChange();
    await time.advance(1);
    expect(outcome).toBe('NOT_LEADER');
  });

  it('fails with NOT_CAUGHT_UP when the high watermark does not advance in time', async () => {
    replica.highWatermark = 9;
    await requestProof();
    await committed(source.image.revision);
    await time.advance(6_000);
    expect(outcome).toBe('NOT_CAUGHT_UP');
  });

  it('leaves no timer behind when cancelled while waiting for the high watermark', async () => {
    replica.highWatermark = 9;
    await requestProof();
    await committed(source.image.revision);
    cancel();
    await time.advance(1);
    expect([outcome, time.pendingCount]).toEqual(['CANCELLED', 0]);
  });

  it('recovers after a failed controller round trip', async () => {
    await requestProof();
    roundTrips.shift()?.(Promise.reject(new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'none')));
    await time.advance(1);
    expect(outcome).toBe('CONTROLLER_NOT_AVAILABLE');
    await requestProof();
    await committed(source.image.revision);
    expect(outcome).toBe('led');
  });

  it('fails with STALE_METADATA when the committed revision does not arrive in time', async () => {
    await requestProof();
    await committed(source.image.revision + 1);
    await time.advance(6_000);
    expect(outcome).toBe('STALE_METADATA');
  });
});

describe('linearizable reads', () => {
  const target = { topicId: topic, topic: '', partition: partitionNumber(0) };
  const read = { ...target, offset: offset(0), maxBytes: 0, tag: 0 };

  /** Node 1's replica believes that it leads, but the metadata says that node 2 has taken over. */
  async function deposedLeader() {
    const { driver, commit } = await startLeader();
    await commit();
    const rpc = new MemoryRpcFixture();
    const source = new FakeMetadata();
    const partitions = [state([2, 1], { leaderEpoch: leaderEpoch(2) })];
    const created = {
      topicId: topic,
      name: 'orders',
      isInternal: false,
      config: new Map(),
      partitions,
    };
    source.publish(after(source.image, record('topicCreated', created)));
    serveApi(rpc.server, rpc.serverClock, {
      metadata: source,
      controller: { committedRevision: () => Promise.resolve(source.image.revision) },
      partitions: { ...singlePartition(driver), leaderHint: () => ({ leader: '2' }) },
    });
    return { rpc, channel: await rpc.start() };
  }

  type Deposed = Awaited<ReturnType<typeof deposedLeader>>;

  const methods: Record<
    string,
    (leader: Deposed, level: ReadLevel) => Promise<Failure | undefined>
  > = {
    async fetch({ rpc, channel }, level) {
      const bounds = { maxWaitMs: 0, minBytes: 1, maxBytes: 0 };
      const request = { partitions: [read], ...bounds, level };
      const reply = channel.unary(fetchService.fetch, request, { timeoutMs: 1_000 });
      return (await rpc.settled(reply)).partitions[0]?.failure;
    },
    async 'fetch stream'({ rpc, channel }, level) {
      const responses: FetchResponse[] = [];
      const onMessage = (response: FetchResponse): void => void responses.push(response);
      const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
      stream.send({ creditBytes: 1_000, level, maxMessageBytes: 0, start: [read], stop: [] });
      await rpc.time.advance(100);
      expect(responses).not.toEqual([]);
      return responses[0]?.partitions[0]?.failure;
    },
    async 'offset lookup'({ rpc, channel }, level) {
      const query = { ...target, at: { kind: 'latest', value: true } as const };
      const request = { partitions: [query], level };
      const reply = channel.unary(fetchService.listOffsets, request, { timeoutMs: 1_000 });
      return (await rpc.settled(reply)).partitions[0]?.failure;
    },
  };

  it.each(Object.entries(methods))(
    'a %s fails with NOT_LEADER on a deposed leader that has not noticed yet',
    async (_, send) => {
      const deposed = await deposedLeader();
      expect(await send(deposed, 'leader')).toBeUndefined();
      const failure = await send(deposed, 'linearizable');
      expect([failure?.code, failure?.details.get('leader')]).toEqual(['NOT_LEADER', '2']);
    },
  );
});
