import { expect, it } from 'vitest';
import { ClusterMonitor } from '../../controller/cluster-watch.ts';
import { DecisionQueue, notActive } from '../../controller/decision-queue.ts';
import { linkBroke, presenceOf } from '../../controller/state/core/sessions.ts';
import { encodeRecords, record } from '../../proto/metadata/records.ts';
import { incarnationId, nodeId, partitionNumber } from '../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset, revision } from '../../proto/model/offset.ts';
import { silentLogger } from '../../proto/runtime/logger.ts';
import {
  registered,
  state,
  theTopic,
  topicWith,
  uuid,
} from '../proto/metadata/metadata-builders.ts';
import { VirtualTime } from '../support/runtime/virtual-time.ts';
import { loneController } from './lone-controller.ts';

/** The watch of a controller that commits at once, by default the active one, over one broker. */
function watched(sessionMs: number, quorum = { isActive: true }) {
  const time = new VirtualTime();
  const { machine, ground } = loneController();
  const epoch = brokerEpoch(revision(1));
  const unfenced = record('brokerUnfenced', { nodeId: nodeId(1), brokerEpoch: epoch });
  void ground.propose(encodeRecords([unfenced]));
  const watch = new ClusterMonitor({
    machine,
    queue: new DecisionQueue(ground),
    isActive: () => quorum.isActive,
    clock: time.clock,
    logger: silentLogger,
    sessionMs,
    roundRules: undefined,
    probe: () => Promise.resolve(quorum.isActive ? 'unknown' : 'gone'),
  });
  watch.start();
  return {
    ...{ time, watch, machine, ground },
    hear: () => watch.recordContact(nodeId(1), epoch),
    /** The connection to a process of this node ends; by default to the registered one. */
    linkDown: (incarnation = machine.image.brokers.get(nodeId(1))?.incarnationId) =>
      watch.onLinkDown({ nodeId: nodeId(1), incarnationId: incarnation ?? incarnationId(uuid(0)) }),
    isFenced: () => machine.image.brokers.get(nodeId(1))?.state === 'fenced',
  };
}

it('a session ends no earlier than its time after the word that it counts from, and not much later', async () => {
  for (const sessionMs of [200, 205, 210, 230, 500]) {
    for (const heardMs of [51, 75, 99]) {
      const { time, hear, isFenced } = watched(sessionMs);
      time.clock.after(heardMs, hear);
      await time.advance(heardMs + sessionMs);
      expect(isFenced(), `${sessionMs} ms, heard at ${heardMs}`).toBe(false);
      await time.advance(0.05 * sessionMs + 3);
      expect(isFenced(), `${sessionMs} ms, silent since ${heardMs}`).toBe(true);
    }
  }
});

it('the end of a process that only goes by the node id of a broker does not fence it', async () => {
  const { time, hear, linkDown, isFenced } = watched(2_000);
  hear();
  linkDown(incarnationId(uuid(999)));
  await time.advance(1_050);
  expect(isFenced()).toBe(false);
  linkDown();
  await time.advance(199);
  expect(isFenced()).toBe(false);
  await time.advance(3);
  expect(isFenced()).toBe(true);
});

it('a broker that dies before it was let serve does not keep its id for a whole session', async () => {
  const { time, watch, machine, ground } = watched(2_000);
  await ground.propose(encodeRecords([registered(2)]));
  const starting = machine.image.brokers.get(nodeId(2));
  if (starting === undefined) throw new Error('not registered');
  watch.recordContact(starting.nodeId, starting.brokerEpoch);
  watch.onLinkDown(starting);
  await time.advance(400);
  expect(presenceOf(watch.upkeep.sessions, starting)).toBe('gone');
});

it('a word under an epoch that was never given out does not make the broker unheard', async () => {
  const { time, watch, hear, isFenced } = watched(2_000);
  watch.recordContact(nodeId(1), brokerEpoch(1_000_000));
  for (let seconds = 0; seconds < 5; seconds++) {
    hear();
    await time.advance(1_000);
  }
  expect(isFenced()).toBe(false);
});

it('nothing is kept of nodes that are not registered', () => {
  const { watch } = watched(2_000);
  watch.recordContact(nodeId(2), brokerEpoch(1));
  expect(watch.upkeep.sessions.contacts.has(nodeId(2))).toBe(false);
});

it('a new active controller fences at once who died while nobody was active', async () => {
  const quorum = { isActive: false };
  const { time, watch, hear, linkDown, isFenced } = watched(2_000, quorum);
  hear();
  linkDown();
  await time.advance(10);
  expect(isFenced()).toBe(false);
  quorum.isActive = true;
  watch.onActive();
  await Promise.resolve();
  expect(isFenced()).toBe(true);
});

/** Broker 1 has led and is fenced; of the other two, broker 2 has just answered. */
async function inGrace() {
  const all = watched(2_000);
  const { time, watch, machine, ground, isFenced } = all;
  const others = [2, 3].map((id) => {
    void ground.propose(encodeRecords([registered(id)]));
    const other = { nodeId: nodeId(id), brokerEpoch: brokerEpoch(machine.image.revision) };
    void ground.propose(encodeRecords([record('brokerUnfenced', other)]));
    return other;
  });
  await ground.propose(encodeRecords([topicWith(state([1, 2, 3]))]));
  await time.advance(1_000);
  for (const other of others) watch.recordContact(other.nodeId, other.brokerEpoch);
  while (!isFenced()) await time.advance(1);
  const partition = () => machine.image.topics.get(theTopic)?.partitions.get(partitionNumber(0));
  const [second] = others;
  const lost = partition();
  if (second === undefined || lost === undefined) throw new Error('no such partition');
  const answer = { topicId: theTopic, partition: lost.partition, leaderEpoch: lost.leaderEpoch };
  const found = { verifiedEpoch: leaderEpoch(1), storedEnd: offset(5), suspect: false };
  watch.onElectionReports(second, [{ ...answer, ...found }]);
  return { ...all, partition };
}

it('an election waits for a silent replica as long as its grace lasts, not until the next look', async () => {
  const { time, partition } = await inGrace();
  await time.advance(19);
  expect(partition()?.leader).toBeUndefined();
  await time.advance(2);
  expect(partition()?.leader).toBe(2);
});

it('a decision that is lost when a grace is over is made again at the next look, not all the time', async () => {
  const { time, watch, ground, partition } = await inGrace();
  const commit = ground.propose.bind(ground);
  let refusals = 0;
  // The quorum takes nothing while its lead is handed over; a session ends, which is decided before elections.
  ground.propose = (data) => (++refusals < 100 ? Promise.reject(notActive()) : commit(data));
  linkBroke(watch.upkeep.sessions, nodeId(3), true);
  await time.advance(100);
  expect(refusals).toBeLessThan(5);
  ground.propose = commit;
  await time.advance(400);
  expect(partition()?.leader).toBe(2);
});
