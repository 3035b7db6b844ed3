import { describe, expect, it, onTestFinished } from 'vitest';
import { ControllerLinks } from '../../../broker/cluster/controller-links.ts';
import { ControllerChannel } from '../../../broker/replication/controller-channel.ts';
import type { Input } from '../../../broker/replication/core/inputs.ts';
import { maxInFlightProposals } from '../../../broker/replication/leader/proposal-queue.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import type {
  ElectionReportsRequest,
  PartitionProposal,
  PartitionProposalResult,
} from '../../../proto/generated/highwater/peer/v1/control.ts';
import { serveMethod } from '../../../proto/link/calls.ts';
import { controlMethods } from '../../../proto/link/methods.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { brokerEpoch, leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';
import { noPeers } from '../../support/no-peers.ts';
import { batch } from '../storage/batches.ts';
import { committed, nodes } from './core/builders.ts';
import { openFollowers, report } from './support/leader-fixture.ts';
import { startReplica } from './support/replica-fixture.ts';

describe('retries of replica requests to the controller', () => {
  /** Overrides for an accepting response, or `throws` to fail the request. */
  type Reply = Partial<PartitionProposalResult> | 'throws';

  /** Node 1 leads with node 2 in sync; the controller gives these replies, and then accepts. */
  async function leaderWithController(replies: Reply[]) {
    const world = createMemoryWorld();
    const [local, controller] = [await world.node(1), await world.node(9)];
    const link = { clock: world.time.clock, logger: silentLogger };
    const received: PartitionProposal[] = [];
    const alter = serveMethod(controlMethods.alterPartitions, ({ partitions }) => {
      const reply = replies[received.length];
      received.push(...partitions);
      if (reply === 'throws')
        return Promise.reject(new HighwaterError('SHUTTING_DOWN', 'shutting down'));
      const accepted = { code: '', isr: nodes(1, 2, 3), semiSyncMembers: [] };
      return Promise.resolve({
        partitions: partitions.map((item) => ({ ...item, ...accepted, ...reply })),
      });
    });
    acceptRequests(controller.endpoint, 'control', () => ({ calls: new Map([alter]) }), link);
    const links = new ControllerLinks({
      ...link,
      endpoint: local.endpoint,
      controllers: [controller.address],
      onDown() {},
    });
    const known = { isActive: true };
    const channel = new ControllerChannel({
      ...{ nodeId: nodeId(1), links, clock: link.clock },
      activeController: () => (known.isActive ? nodeId(9) : undefined),
      brokerEpoch: () => brokerEpoch(1),
    });
    onTestFinished(() => {
      channel.close();
      links.close();
      return world.close();
    });
    const { driver, world: disk } = await startReplica(1, noPeers, {}, channel);
    driver.step(committed(1, { isr: nodes(1, 2) }));
    await disk.settle();
    openFollowers(driver);
    report(driver, 2, 0);
    const setActive = (isActive: boolean): void => {
      known.isActive = isActive;
      channel.activeChanged();
    };
    return { driver, received, setActive, advanceOneSecond: () => world.time.advance(1_000) };
  }

  const failure: Input = { kind: 'log-failed' };
  const transfer: Input = { kind: 'transfer', successor: nodeId(2), deadlineMs: 60_000 };
  const inconclusive: Reply[] = [
    'throws',
    { code: 'NOT_CONTROLLER' },
    { code: 'OUTCOME_UNKNOWN' },
    { partition: partitionNumber(7) },
  ];

  it.each([
    ['a resignation', failure, { resigns: true }],
    ['a leadership transfer', transfer, { transferredTo: 2 }],
  ])('resends %s until a controller gives a definite response', async (_what, input, expected) => {
    const { driver, received, setActive, advanceOneSecond } =
      await leaderWithController(inconclusive);
    setActive(false);
    driver.step(input);
    await advanceOneSecond();
    setActive(true);
    await advanceOneSecond();
    expect(received).toMatchObject([...inconclusive, 'accepted'].map(() => expected));
  });

  it.each([
    [
      'a resignation',
      'another broker leads',
      failure,
      committed(2, { leader: nodeId(2), leaderEpoch: leaderEpoch(2) }),
    ],
    ['a leadership transfer', 'it is cancelled', transfer, { kind: 'transfer-cancelled' } as const],
  ])('stops resending %s once %s', async (_what, _when, input, outcome) => {
    const { driver, received, setActive, advanceOneSecond } = await leaderWithController([]);
    setActive(false);
    driver.step(input);
    await advanceOneSecond();
    driver.step(outcome);
    await advanceOneSecond();
    setActive(true);
    await advanceOneSecond();
    expect(received).toEqual([]);
  });

  it.each(inconclusive)(
    'treats the outcome of an ISR change request as unknown after %j',
    async (reply) => {
      const { driver, advanceOneSecond } = await leaderWithController([reply]);
      report(driver, 3, 0);
      await advanceOneSecond();
      expect(driver.state.role).toMatchObject({
        pending: { outcome: 'unknown', maximalIsr: [1, 2, 3] },
      });
    },
  );

  it('holds an ISR change request until there is an active controller', async () => {
    const { driver, setActive, advanceOneSecond } = await leaderWithController([]);
    setActive(false);
    report(driver, 3, 0);
    await advanceOneSecond();
    expect(driver.state.role).toMatchObject({ pending: { outcome: 'in-flight' } });
    setActive(true);
    expect(driver.state.role).toMatchObject({ pending: { outcome: 'unknown' } });
  });

  it('withdraws an ISR change that the controller rejected', async () => {
    const { driver, advanceOneSecond } = await leaderWithController([
      { code: 'INELIGIBLE_REPLICA' },
    ]);
    report(driver, 3, 0);
    await advanceOneSecond();
    expect(driver.state.role).toMatchObject({ pending: undefined, committed: { isr: [1, 2] } });
  });
});

describe('ControllerChannel with a late response', () => {
  /** Node 1 and a controller that holds each request until the test supplies a result code. */
  async function slowController() {
    const net = createMemoryWorld();
    const [local, controller] = [await net.node(1), await net.node(2)];
    const link = { clock: net.time.clock, logger: silentLogger };
    const pending: ((code: string) => void)[] = [];
    const alter = serveMethod(controlMethods.alterPartitions, async ({ partitions }) => {
      const code = await new Promise<string>((resolve) => pending.push(resolve));
      const sets = { isr: [], semiSyncMembers: [], semiSyncReplicas: 0 };
      return {
        partitions: partitions.map(({ topicId, partition }) => ({
          ...{ topicId, partition, partitionEpoch: partitionEpoch(3), code, ...sets },
        })),
      };
    });
    acceptRequests(controller.endpoint, 'control', () => ({ calls: new Map([alter]) }), link);
    const links = new ControllerLinks({
      ...{ ...link, endpoint: local.endpoint, controllers: [controller.address] },
      onDown: () => undefined,
    });
    const channel = new ControllerChannel({
      ...{ nodeId: nodeId(1), links, clock: link.clock },
      activeController: () => controller.identity.nodeId,
      brokerEpoch: () => brokerEpoch(1),
    });
    const close = (): Promise<void> => {
      channel.close();
      links.close();
      return net.close();
    };
    return { net, channel, pending, close };
  }

  it('keeps waiting for a follower being added to the ISR when a request from an earlier epoch is rejected', async () => {
    const { net, channel, pending, close } = await slowController();
    const { world, driver } = await startReplica(1, noPeers, {}, channel);
    const streamOf = (id: number, epoch: number) => ({
      ...{ follower: nodeId(id), brokerEpoch: brokerEpoch(id) },
      ...{ stream: epoch, leaderEpoch: leaderEpoch(epoch) },
    });
    const report = (id: number, epoch: number, end: number): void => {
      const ends = { logEndOffset: offset(end), storedEnd: offset(end) };
      driver.step({
        kind: 'follower-reported',
        ...streamOf(id, epoch),
        ...ends,
        logStartOffset: offset(0),
      });
    };
    /** Leads `epoch` until node 3 has caught up and is proposed. */
    const lead = async (epoch: number, change: number): Promise<void> => {
      driver.step(committed(change, { leaderEpoch: leaderEpoch(epoch), isr: nodes(1, 2) }));
      await world.settle();
      for (const id of [2, 3]) {
        const empty = { lastEpoch: undefined, logEndOffset: offset(0) };
        driver.step({
          kind: 'follower-opened',
          ...streamOf(id, epoch),
          ...empty,
          partitionEpoch: partitionEpoch(change),
        });
        report(id, epoch, 0);
      }
      await net.until(() => pending.length === epoch);
    };
    await lead(1, 1);
    driver.step(committed(2, { leaderEpoch: leaderEpoch(2), leader: undefined, isr: nodes(1, 2) }));
    await lead(2, 3);
    pending[0]?.('FENCED_LEADER_EPOCH');
    await net.time.advance(100);

    const results: string[] = [];
    const bytes = batch({ baseOffset: 0 });
    const header = readBatchHeader(bytes, 0);
    if (header.kind !== 'batch') throw new Error(header.kind);
    const options = { acks: 'all', deadlineMs: Infinity, expectedOffset: undefined } as const;
    driver.produce(
      { ...options, batch: bytes, header, verdict: driver.log.producers.check(header) },
      ({ kind }) => results.push(kind),
    );
    await world.settle();
    report(2, 2, 1);
    expect(results).toEqual([]);
    report(3, 2, 1);
    expect(results).toEqual(['acknowledged']);
    await close();
  });
});

describe('ControllerChannel batching', () => {
  /**
   * The largest ISR gives the largest proposals. With five replicas, this takes 5,000 partitions.
   */
  const isr = Array.from({ length: limits.maxReplicationFactor }, (_, at) => nodeId(101 + at));
  const count = 1_000;
  const incarnation = brokerEpoch(12_345_678);

  /** The replica of a leader whose followers stopped a minute ago. */
  function leaderOf(partition: number, accepted: () => void): PartitionDriver {
    const stopped = { phase: 'closed', storedEnd: offset(123_456), caughtUpMs: 0 };
    const followers = new Map(isr.slice(1).map((node) => [node, stopped]));
    const role = { kind: 'leader', committed: { isr }, followers, servedMs: 60_000 };
    const log = { logEndOffset: offset(987_654_321) };
    return {
      ...{ topicId: topicId(uuid(1)), partition: partitionNumber(partition) },
      log: { ...log, bytesBetween: () => Promise.resolve(1_234_567_890) },
      state: { role, log, metadata: undefined },
      step: (input: { response: { kind: string } }) =>
        input.response.kind === 'accepted' && accepted(),
    } as unknown as PartitionDriver;
  }

  it('delivers the ISR shrinks of 1,000 partitions with a limited number in flight', {
    tags: 'slow',
  }, async () => {
    const world = createMemoryWorld();
    const [local, controller] = [await world.node(1), await world.node(2)];
    const link = { clock: world.time.clock, logger: silentLogger };
    let received = 0;
    const alter = serveMethod(controlMethods.alterPartitions, async ({ partitions }) => {
      received += partitions.length;
      await new Promise<void>((commit) => link.clock.after(1_000, commit));
      return {
        partitions: partitions.map(({ topicId, partition, partitionEpoch }) => ({
          ...{ topicId, partition, partitionEpoch, code: '' },
          ...{ isr: [], semiSyncMembers: [], semiSyncReplicas: 0 },
        })),
      };
    });
    acceptRequests(controller.endpoint, 'control', () => ({ calls: new Map([alter]) }), link);
    const links = new ControllerLinks({
      ...{ ...link, endpoint: local.endpoint, controllers: [controller.address] },
      onDown: () => undefined,
    });
    const channel = new ControllerChannel({
      ...{ nodeId: nodeId(1), links, clock: world.time.clock },
      activeController: () => controller.identity.nodeId,
      brokerEpoch: () => incarnation,
    });
    let accepted = 0;
    for (let partition = 0; partition < count; partition++)
      channel.propose(
        leaderOf(partition, () => accepted++),
        {
          ...{ proposal: 1, leaderEpoch: leaderEpoch(150), partitionEpoch: partitionEpoch(300) },
          ...{ leaderBrokerEpoch: incarnation, semiSync: 'keep', semiSyncReplicas: 0 },
          isr: [{ nodeId: nodeId(101), brokerEpoch: incarnation }],
        },
      );
    await world.time.advance(900);
    expect(received).toBe(maxInFlightProposals);
    await world.time.advance(2_000);
    expect([received, accepted]).toEqual([count, count]);
    channel.close();
    links.close();
    await world.close();
  });
});

describe('ControllerChannel election reports', () => {
  it('repeats thousands of reports in turns, and all at once for a new active controller', async () => {
    const time = new VirtualTime();
    const requests: (readonly { readonly partition: number }[])[] = [];
    const call = (_to: unknown, _method: unknown, { reports }: ElectionReportsRequest) =>
      Promise.resolve(requests.push(reports));
    const controller = new ControllerChannel({
      nodeId: nodeId(1),
      links: { nodeIds: nodes(2), call: call as never },
      clock: time.clock,
      activeController: () => nodeId(2),
      brokerEpoch: () => brokerEpoch(7),
    });
    const epoch = leaderEpoch(4);
    for (let partition = 0; partition < 3_000; partition++) {
      const step = (): void =>
        controller.sendElectionReport(replica, {
          ...{ kind: 'election-report', leaderEpoch: epoch, brokerEpoch: brokerEpoch(7) },
          ...{ verifiedEpoch: epoch, storedEnd: offset(0), isSuspect: false },
        });
      const state = { role: { kind: 'electing' }, metadata: { leaderEpoch: epoch } };
      const replica = {
        partition,
        state,
        log: { epochs: [], integrity: {} },
        step,
      } as unknown as PartitionDriver;
      step();
    }
    const reportedIn = async (ms: number): Promise<number> => {
      requests.length = 0;
      await time.advance(ms);
      return new Set(requests.flat().map(({ partition }) => partition)).size;
    };
    expect(await reportedIn(10)).toBe(3_000);
    expect(await reportedIn(250)).toBe(1_000);
    expect(await reportedIn(750)).toBe(3_000);
    controller.activeChanged();
    expect(await reportedIn(10)).toBe(3_000);
    controller.close();
  });

  it('does not resend log positions to a controller that has not acknowledged the earlier ones', async () => {
    const world = createMemoryWorld();
    const [local, quick, slow] = [await world.node(1), await world.node(2), await world.node(3)];
    const { clock } = world.time;
    const link = { clock, logger: silentLogger };
    const received = { quick: 0, slow: 0 };
    const ends = new Set<number>();
    const { promise: unblocked, resolve: unblock } = Promise.withResolvers<void>();
    const handler = (count: () => void, done: Promise<void>) =>
      serveMethod(controlMethods.electionReports, async ({ reports }) => {
        count();
        for (const { storedEnd } of reports) ends.add(storedEnd);
        await done;
        return {};
      });
    const atQuick = handler(() => received.quick++, Promise.resolve());
    const atSlow = handler(() => received.slow++, unblocked);
    acceptRequests(quick.endpoint, 'control', () => ({ calls: new Map([atQuick]) }), link);
    acceptRequests(slow.endpoint, 'control', () => ({ calls: new Map([atSlow]) }), link);
    const links = new ControllerLinks({
      ...{ ...link, endpoint: local.endpoint, controllers: [quick.address, slow.address] },
      onDown: () => undefined,
    });
    const controller = new ControllerChannel({
      ...{ nodeId: nodeId(1), links, clock },
      activeController: () => quick.identity.nodeId,
      brokerEpoch: () => brokerEpoch(7),
    });
    const epoch = leaderEpoch(4);
    const sendReport = (): void =>
      controller.sendElectionReport(replica, {
        ...{ kind: 'election-report', leaderEpoch: epoch, brokerEpoch: brokerEpoch(7) },
        ...{ verifiedEpoch: leaderEpoch(3), storedEnd: offset(100), isSuspect: false },
      });
    const replica = {
      ...{ topicId: topicId(uuid(1)), partition: partitionNumber(0) },
      state: { role: { kind: 'electing' }, metadata: { leader: undefined, leaderEpoch: epoch } },
      // The log was damaged once and has been repaired, so `intactEnd` must be ignored.
      intactEnd: 5,
      log: { logStartOffset: 0, epochs: [], integrity: { isDamaged: false } },
      step: sendReport,
    } as unknown as PartitionDriver;

    sendReport();
    await world.until(() => received.quick === 5);
    expect(received.slow).toBe(1);
    unblock();
    await world.until(() => received.slow === 3);
    expect([...ends]).toEqual([100]);
    controller.close();
    links.close();
    await world.close();
  });
});
