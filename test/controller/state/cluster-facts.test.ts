import { describe, expect, it } from 'vitest';
import {
  decideFeatureLevel,
  decideFormation,
  decideProducerIds,
  decideVoters,
} from '../../../controller/state/core/cluster-facts.ts';
import { Journal } from '../../../controller/state/core/journal.ts';
import { rememberedAnswer, remembering } from '../../../controller/state/core/requests.ts';
import { decideDeleteTopic } from '../../../controller/state/core/topics.ts';
import { clusterId, nodeId, storageId } from '../../../proto/model/ids.ts';
import { brokerEpoch, revision } from '../../../proto/model/offset.ts';
import { theCluster, uuid } from '../../proto/metadata/metadata-builders.ts';
import { DecisionWorld, refusal } from './decision-world.ts';

describe('producer ids', () => {
  it('are given in blocks that never overlap, to registered incarnations only', () => {
    const world = new DecisionWorld();
    const ask = (id: number) => ({ nodeId: nodeId(id), brokerEpoch: world.broker(id).brokerEpoch });
    const blocks = [1, 2, 1].map((id) => world.commit(decideProducerIds(world.image, ask(id))));
    expect(blocks.map(({ first }) => first)).toEqual([0, 1000, 2000]);
    const stale = { nodeId: nodeId(1), brokerEpoch: brokerEpoch(1) };
    expect(refusal(decideProducerIds(world.image, stale)).code).toBe('STALE_BROKER_EPOCH');
  });
});

describe('the feature level', () => {
  /** Nodes 7 and up, which are no brokers. */
  const voters = (...levels: (number | undefined)[]) =>
    levels.map((featureMax, i) => ({ nodeId: nodeId(7 + i), featureMax }));

  it.each([
    [1, voters(2, 2), 'node 1 spoke no level above 1 when it last started'],
    [2, voters(2, 1), 'node 8 spoke no level above 1 when it last started'],
    [2, voters(2, undefined), 'node 8 has not been heard by the active controller'],
  ])('is told with the node that holds it back (%#)', (featureMax, controllers, hindrance) => {
    const world = new DecisionWorld([1]);
    world.commit(world.register(1, 2, { featureMax }));
    const ask = (level: number) => decideFeatureLevel(world.image, level, controllers);
    expect(world.commit(ask(0))).toEqual({ level: 1, hindrance });
    expect(refusal(ask(2)).message).toBe(`feature level 2; expected 1 to 1: ${hindrance}`);
  });

  it('rises as far as every node speaks, and never falls', () => {
    const world = new DecisionWorld([1]);
    world.commit(world.register(1, 2, { featureMax: 3 }));
    world.commit(world.register(2, 1, { featureMax: 2 }));
    expect(refusal(decideFeatureLevel(world.image, 3, voters(5)))).toMatchObject({
      code: 'UNSUPPORTED_VERSION',
      facts: { from: 1, to: 2 },
    });
    expect(world.commit(decideFeatureLevel(world.image, 0, voters(5)))).toMatchObject({ level: 2 });
    expect(world.image.featureLevel).toBe(2);
    expect(refusal(decideFeatureLevel(world.image, 1, voters(5))).code).toBe('UNSUPPORTED_VERSION');
    expect(decideFeatureLevel(world.image, 0, voters(5))).toMatchObject({ records: [] });
    expect(refusal(world.register(3, 1)).code).toBe('UNSUPPORTED_VERSION');
  });
});

const member = (id: number, isLearner = false) => ({
  nodeId: nodeId(id),
  storageId: storageId(uuid(id)),
  host: 'localhost',
  port: 9093,
  isLearner,
});

describe('a cluster', () => {
  it('is formed once', () => {
    const world = new DecisionWorld();
    const again = { clusterId: theCluster, voters: [], featureLevel: 1 };
    expect(decideFormation(world.image, again)).toMatchObject({ records: [] });
    const other = { ...again, clusterId: clusterId(uuid(5)) };
    expect(refusal(decideFormation(world.image, other)).code).toBe('CLUSTER_MISMATCH');
  });

  it('has a voter, and each node once', () => {
    const world = new DecisionWorld();
    world.commit(decideVoters(world.image, [member(1), member(2, true)], 'added'));
    expect(world.image.voters.length).toBe(2);
    expect(decideVoters(world.image, world.image.voters, 'again')).toMatchObject({ records: [] });
    for (const voters of [[], [member(1, true)], [member(1), member(1)]]) {
      expect(refusal(decideVoters(world.image, voters, 'test')).code).toBe('INVALID_VOTERS');
    }
  });

  it.each([
    ['another disk', { storageId: storageId(uuid(99)) }],
    ['an earlier copy of its disk', { lastBrokerEpoch: undefined }],
  ])('says so when a voter comes back with %s', (_, change) => {
    const world = new DecisionWorld();
    const { storageId: storage } = world.broker(2);
    world.commit(
      decideVoters(world.image, [member(1), { ...member(2), storageId: storage }], 'added'),
    );
    world.restart(2, 2);
    expect(world.events.map(({ kind }) => kind)).not.toContain('voter-storage-lost');
    world.restart(2, 3, change);
    expect(world.events).toContainEqual(
      expect.objectContaining({ kind: 'voter-storage-lost', subject: 'controller 2' }),
    );
  });
});

describe('the address of a broker', () => {
  const told = ({ events }: DecisionWorld) =>
    events.filter(({ kind }) => kind === 'address-shared');

  it('is told of when another one that serves has it too', () => {
    const world = new DecisionWorld();
    world.restart(2, 2);
    expect(told(world)).toEqual([]);
    world.restart(2, 3, { port: world.broker(3).port });
    expect(told(world)).toMatchObject([
      { subject: 'broker 2', evidence: { address: 'localhost:9003', other: 3 } },
    ]);
  });

  it('may be taken over from one that is fenced', () => {
    const world = new DecisionWorld();
    world.heartbeat(3, { diskFailing: true });
    world.restart(2, 2, { port: world.broker(3).port });
    expect(told(world)).toEqual([]);
  });
});

describe('a forwarded request', () => {
  it('is remembered with its change and answered as the first time', () => {
    const world = new DecisionWorld();
    world.createTopic('t');
    const answer = Buffer.from('done');
    world.commit(remembering(decideDeleteTopic(world.image, 't'), 'r-1', answer));
    expect(rememberedAnswer(world.image, 'r-1')).toEqual({
      answer,
      revision: world.image.revision,
    });
    expect(rememberedAnswer(world.image, 'r-2')).toBeUndefined();
    expect(rememberedAnswer(world.image, '')).toBeUndefined();
  });

  it('that was refused, or changed nothing, leaves no memory', () => {
    const world = new DecisionWorld();
    const no = remembering(decideDeleteTopic(world.image, 't'), 'r-1', Buffer.of());
    expect(refusal(no).code).toBe('UNKNOWN_TOPIC');
    const nothing = remembering(decideFeatureLevel(world.image, 0, []), 'r-2', Buffer.of());
    expect(nothing).toMatchObject({ records: [] });
  });

  it('of an impossible id is refused', () => {
    const world = new DecisionWorld();
    world.createTopic('t');
    const long = remembering(decideDeleteTopic(world.image, 't'), 'x'.repeat(256), Buffer.of());
    expect(refusal(long).code).toBe('INVALID_REQUEST');
  });
});

describe('the flight recorder', () => {
  const at = { wallMs: 1, revision: revision(1) };
  const event = (n: number) =>
    ({
      kind: n % 2 === 0 ? 'isr-changed' : 'leader-elected',
      subject: `t/${n % 3}`,
      reason: 'x',
      evidence: { n },
    }) as const;

  it('is read from any number on, by kind and subject, page by page', () => {
    const journal = new Journal();
    for (let n = 1; n <= 10; n++) journal.append([event(n)], { wallMs: 1, revision: revision(n) });
    const read = (query: object) => journal.read({ fromSequence: 0, limit: 100, ...query });
    expect(read({}).events.map(({ sequence }) => sequence)).toEqual([
      1, 2, 3, 4, 5, 6, 7, 8, 9, 10,
    ]);
    expect(read({ kind: 'isr-changed', subject: 't/1' }).events.map((one) => one.sequence)).toEqual(
      [4, 10],
    );
    const page = read({ fromSequence: 3, limit: 2 });
    expect(page.events.map((one) => one.sequence)).toEqual([3, 4]);
    expect(page).toMatchObject({ nextSequence: 5, isCaughtUp: false, revision: 4 });
    const behind = { nextSequence: 11, isCaughtUp: true, revision: 10 };
    expect(read({ fromSequence: 11 })).toEqual({ events: [], ...behind });
  });

  it('is followed event by event, and taken over anew where the two tell another story', () => {
    const [active, standby] = [new Journal(), new Journal()];
    const all = (journal: Journal) => journal.read({ fromSequence: 0, limit: 100 }).events;
    const follow = (limit: number): void => {
      const fromSequence = standby.nextSequence - 1;
      standby.follow(active.read({ fromSequence, limit }).events);
    };
    for (let n = 1; n <= 10; n++) active.append([event(n)], { wallMs: n, revision: revision(n) });
    for (let page = 0; page < 5; page++) follow(4);
    expect(all(standby)).toEqual(all(active));
    // It goes on with numbers of its own once it records itself.
    standby.append([event(11)], { wallMs: 11, revision: revision(11) });
    expect(all(standby).at(-1)?.sequence).toBe(11);
    active.append([event(12)], { wallMs: 12, revision: revision(12) });
    for (let page = 0; page < 5; page++) follow(4);
    expect(all(standby)).toEqual(all(active));
  });

  it('is taken over with its gap where the other one has dropped its oldest', () => {
    const [active, standby] = [new Journal(10_000), new Journal()];
    for (let n = 1; n <= 500; n++) active.append([event(n)], at);
    standby.follow(active.read({ fromSequence: 0, limit: 500 }).events);
    const kept = active.read({ fromSequence: 0, limit: 500 });
    expect(standby.read({ fromSequence: 0, limit: 500 })).toEqual(kept);
  });

  it('keeps within its bytes and shows what is gone by the numbers', () => {
    const journal = new Journal(10_000);
    for (let n = 1; n <= 5000; n++) journal.append([event(n)], at);
    const { events, isCaughtUp } = journal.read({ fromSequence: 1, limit: 5000 });
    expect(isCaughtUp).toBe(true);
    expect(events.at(-1)?.sequence).toBe(5000);
    expect(events.length).toBeGreaterThan(10);
    expect(events.length).toBeLessThan(62);
    expect(events[0]?.sequence).toBe(5001 - events.length);
  });
});
