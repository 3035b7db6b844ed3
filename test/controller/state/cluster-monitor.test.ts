import { describe, expect, it } from 'vitest';
import { ClusterMonitor } from '../../../controller/state/cluster-monitor.ts';
import { brokerPresence, recordRefusal } from '../../../controller/state/core/brokers/sessions.ts';
import { DecisionQueue, notActiveError } from '../../../controller/state/decision-queue.ts';
import { encodeRecords, record } from '../../../proto/metadata/records.ts';
import { incarnationId, nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset, revision } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import {
  registered,
  state,
  theTopic,
  topicWith,
  uuid,
} from '../../proto/metadata/metadata-builders.ts';
import { loneController } from '../lone-controller.ts';

/** A monitor with one broker, on a controller that commits immediately. */
function startMonitor(sessionMs: number, quorum = { isActive: true }) {
  const time = new VirtualTime();
  const { stateMachine, log } = loneController();
  const epoch = brokerEpoch(revision(1));
  const unfenced = record('brokerUnfenced', { nodeId: nodeId(1), brokerEpoch: epoch });
  void log.propose(encodeRecords([unfenced]));
  const monitor = new ClusterMonitor({
    stateMachine,
    queue: new DecisionQueue(log),
    isActive: () => quorum.isActive,
    clock: time.clock,
    logger: silentLogger,
    sessionMs,
    roundTrips: { to: () => 0 },
    probe: () => Promise.resolve(quorum.isActive ? 'unknown' : 'gone'),
  });
  monitor.start();
  return {
    ...{ time, monitor, stateMachine, log },
    heartbeat: () => monitor.recordContact(nodeId(1), epoch),
    /** Closes the link to a process with node ID 1, by default the registered incarnation. */
    linkDown: (incarnation = stateMachine.image.brokers.get(nodeId(1))?.incarnationId) =>
      monitor.onLinkDown({
        nodeId: nodeId(1),
        incarnationId: incarnation ?? incarnationId(uuid(0)),
      }),
    isFenced: () => stateMachine.image.brokers.get(nodeId(1))?.state === 'fenced',
  };
}

describe('ClusterMonitor', () => {
  it('fences a broker shortly after, and never before, its session timeout', async () => {
    for (const sessionMs of [200, 205, 210, 230, 500]) {
      for (const heartbeatMs of [51, 75, 99]) {
        const { time, heartbeat, isFenced } = startMonitor(sessionMs);
        time.clock.after(heartbeatMs, heartbeat);
        await time.advance(heartbeatMs + sessionMs);
        expect(isFenced(), `${sessionMs} ms, heartbeat at ${heartbeatMs}`).toBe(false);
        await time.advance(0.05 * sessionMs + 3);
        expect(isFenced(), `${sessionMs} ms, silent since ${heartbeatMs}`).toBe(true);
      }
    }
  });

  it('ignores a closed link from another incarnation with the same node ID', async () => {
    const { time, heartbeat, linkDown, isFenced } = startMonitor(2_000);
    heartbeat();
    linkDown(incarnationId(uuid(999)));
    await time.advance(1_050);
    expect(isFenced()).toBe(false);
    linkDown();
    await time.advance(199);
    expect(isFenced()).toBe(false);
    await time.advance(3);
    expect(isFenced()).toBe(true);
  });

  it('detects the death of a still-fenced new broker before its session times out', async () => {
    const { time, monitor, stateMachine, log } = startMonitor(2_000);
    await log.propose(encodeRecords([registered(2)]));
    const starting = stateMachine.image.brokers.get(nodeId(2));
    if (starting === undefined) throw new Error('not registered');
    monitor.recordContact(starting.nodeId, starting.brokerEpoch);
    monitor.onLinkDown(starting);
    await time.advance(400);
    expect(brokerPresence(monitor.maintenance.sessions, starting)).toBe('gone');
  });

  it('keeps a session alive after a heartbeat with a bogus higher epoch', async () => {
    const { time, monitor, heartbeat, isFenced } = startMonitor(2_000);
    monitor.recordContact(nodeId(1), brokerEpoch(1_000_000));
    for (let seconds = 0; seconds < 5; seconds++) {
      heartbeat();
      await time.advance(1_000);
    }
    expect(isFenced()).toBe(false);
  });

  it('keeps no session for an unregistered node', () => {
    const { monitor } = startMonitor(2_000);
    monitor.recordContact(nodeId(2), brokerEpoch(1));
    expect(monitor.maintenance.sessions.contacts.has(nodeId(2))).toBe(false);
  });

  it('on becoming active, immediately fences a broker that died during the failover', async () => {
    const quorum = { isActive: false };
    const { time, monitor, heartbeat, linkDown, isFenced } = startMonitor(2_000, quorum);
    heartbeat();
    linkDown();
    await time.advance(10);
    expect(isFenced()).toBe(false);
    quorum.isActive = true;
    monitor.onActive();
    await Promise.resolve();
    expect(isFenced()).toBe(true);
  });

  /** Broker 1 was the leader and is fenced. Broker 2 has just reported; broker 3 has not. */
  async function electionInGracePeriod() {
    const all = startMonitor(2_000);
    const { time, monitor, stateMachine, log, isFenced } = all;
    const others = [2, 3].map((id) => {
      void log.propose(encodeRecords([registered(id)]));
      const other = { nodeId: nodeId(id), brokerEpoch: brokerEpoch(stateMachine.image.revision) };
      void log.propose(encodeRecords([record('brokerUnfenced', other)]));
      return other;
    });
    await log.propose(encodeRecords([topicWith(state([1, 2, 3]))]));
    await time.advance(1_000);
    for (const other of others) monitor.recordContact(other.nodeId, other.brokerEpoch);
    while (!isFenced()) await time.advance(1);
    const partition = () =>
      stateMachine.image.topics.get(theTopic)?.partitions.get(partitionNumber(0));
    const [second] = others;
    const lost = partition();
    if (second === undefined || lost === undefined) throw new Error('no such partition');
    const report = { topicId: theTopic, partition: lost.partition, leaderEpoch: lost.leaderEpoch };
    const found = { verifiedEpoch: leaderEpoch(1), storedEnd: offset(5), suspect: false };
    monitor.onElectionReports(second, [{ ...report, ...found, logStart: offset(0) }]);
    return { ...all, partition };
  }

  it('completes an election when its grace period ends, without waiting for the next periodic check', async () => {
    const { time, partition } = await electionInGracePeriod();
    await time.advance(19);
    expect(partition()?.leader).toBeUndefined();
    await time.advance(2);
    expect(partition()?.leader).toBe(2);
  });

  it('waits for the next periodic check to retry an election result that failed to commit', async () => {
    const { time, monitor, log, partition } = await electionInGracePeriod();
    const commit = log.propose.bind(log);
    let rejections = 0;
    // Reject proposals, as during a leadership transfer. Fencing broker 3 precedes the election.
    log.propose = (data) => (++rejections < 100 ? Promise.reject(notActiveError()) : commit(data));
    recordRefusal(monitor.maintenance.sessions, nodeId(3));
    await time.advance(100);
    expect(rejections).toBeLessThan(5);
    log.propose = commit;
    await time.advance(400);
    expect(partition()?.leader).toBe(2);
  });
});
