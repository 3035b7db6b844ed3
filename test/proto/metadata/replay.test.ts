import { describe, expect, it } from 'vitest';
import { deltaBetween } from '../../../proto/metadata/delta.ts';
import { emptyImage, partitionsOn, topicNamed } from '../../../proto/metadata/image.ts';
import { encodeRecords, record } from '../../../proto/metadata/records.ts';
import { incompatibilityReason, replay, replaySnapshot } from '../../../proto/metadata/replay.ts';
import { snapshotRecords } from '../../../proto/metadata/snapshot.ts';
import { nodeId, partitionNumber, producerId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { brokerEpoch, leaderEpoch, partitionEpoch, revision } from '../../../proto/model/offset.ts';
import { decodeRecords } from '../../support/decode-records.ts';
import {
  after,
  clusterOf,
  nodes,
  registered,
  replayError,
  state,
  theTopic,
  topicWith,
} from './metadata-builders.ts';

const three = after(clusterOf(1, 2, 3), topicWith(state([1, 2, 3])));
const next = { partitionEpoch: partitionEpoch(2) };
const changed = (change: object) =>
  record('partitionChanged', {
    topicId: theTopic,
    state: state([1, 2, 3], { ...next, ...change }),
  });
const opened = (change: object) =>
  record('electionStarted', {
    topicId: theTopic,
    state: state([1, 2, 3], {
      ...next,
      leader: undefined,
      leaderEpoch: leaderEpoch(2),
      electionCause: 'leader-lost',
      ...change,
    }),
  });

describe('metadata replay', () => {
  it('uses the revision of a registration as the broker epoch', () => {
    const image = after(three, registered(4));
    expect(image.brokers.get(nodeId(4))).toMatchObject({
      brokerEpoch: image.revision,
      state: 'fenced',
    });
  });

  it('skips a whole batch of metadata records if one of them is invalid', () => {
    const at = revision(three.revision + 1);
    const { image, rejected } = replay(three, at, [registered(4), changed({ isr: nodes(1, 9) })]);
    expect(rejected).toMatchObject({ index: 1, kind: 'partitionChanged', isUnreadable: false });
    expect(image).toEqual({ ...three, revision: at });
    expect(three.brokers.has(nodeId(4))).toBe(false);
  });

  it("keeps a topic's tier epoch through a change of a partition, and in a snapshot", () => {
    const untiered = { topicId: theTopic, config: new Map(), tierEpoch: 7 };
    const image = after(after(three, record('topicConfigChanged', untiered)), changed({}));
    const restored = replaySnapshot(image.revision, [...snapshotRecords(image)]).image;
    for (const { topics } of [image, restored]) expect(topics.get(theTopic)?.tierEpoch).toBe(7);
  });

  it('reports a record from a newer version as unreadable', () => {
    const at = revision(three.revision + 1);
    const later = { ...registered(4), version: 2 };
    expect(replay(three, at, [later]).rejected).toMatchObject({ isUnreadable: true });
    expect(replay(three, at, [{ version: 1, body: undefined }]).rejected).toMatchObject({
      isUnreadable: true,
    });
  });

  it('reports the feature level of a snapshot with an unknown record type', () => {
    const later = [
      ...snapshotRecords({ ...three, featureLevel: 7 }),
      { version: 1, body: undefined },
    ];
    expect(incompatibilityReason(replaySnapshot(three.revision, later))).toContain(
      'unknown record type from a newer version, at feature level 7',
    );
  });

  it.each<[string, object]>([
    ['does not follow', { partitionEpoch: partitionEpoch(3) }],
    ['does not follow', { partitionEpoch: partitionEpoch(1) }],
    ['without starting an election', { leaderEpoch: leaderEpoch(2) }],
    ['the leader changed without an election', { leader: nodeId(2) }],
    ['not in the ISR', { isr: nodes(2, 3) }],
    ['not a replica', { isr: nodes(1, 4) }],
    ['twice', { isr: nodes(1, 1) }],
    ['share', { isr: nodes(1), elr: nodes(1) }],
    ['meets min ISR', { isr: nodes(1, 2), elr: nodes(3) }],
    ['suspect', { suspects: nodes(2) }],
    ['semi-sync members', { semiSyncMembers: nodes(1, 2) }],
    ['semi-sync members', { semiSyncReplicas: 2 }],
    ['both added and removed', { adding: nodes(3), removing: nodes(3), isr: nodes(1, 2) }],
    ['all replicas are removed', { removing: nodes(1, 2, 3) }],
    ['already the leader', { successor: nodeId(1) }],
    ['purpose', { electionCause: 'planned' }],
    ['only an election may set the unclean epoch', { uncleanEpoch: leaderEpoch(1) }],
    ['not a registered broker', { replicas: nodes(1, 2, 9), isr: nodes(1, 2) }],
    ['0 replicas', { replicas: [], isr: [] }],
  ])('rejects an invalid partition change with a message containing "%s"', (reason, change) => {
    expect(replayError(three, changed(change))).toContain(reason);
  });

  it('accepts exactly one election result after an election starts', () => {
    const open = after(three, opened({ isr: nodes(2, 3) }));
    expect(open.leaderlessCount).toBe(1);
    const elected = record('partitionElected', {
      topicId: theTopic,
      state: state([1, 2, 3], {
        leader: nodeId(2),
        leaderEpoch: leaderEpoch(2),
        partitionEpoch: partitionEpoch(3),
        isr: nodes(2, 3),
      }),
    });
    const done = after(open, elected);
    expect(done.leaderlessCount).toBe(0);
    expect(replayError(done, elected)).toBeDefined();
    expect(replayError(three, elected)).toBeDefined();
  });

  it('rejects an election start that skips an epoch or keeps the leader', () => {
    expect(replayError(three, opened({ leaderEpoch: leaderEpoch(3) }))).toContain(
      'does not follow',
    );
    expect(replayError(three, opened({ leader: nodeId(1) }))).toContain('without a leader');
  });

  it('rejects an ISR that contains a fenced broker', () => {
    const epoch = three.brokers.get(nodeId(2))?.brokerEpoch ?? brokerEpoch(0);
    const fenced = after(three, record('brokerFenced', { nodeId: nodeId(2), brokerEpoch: epoch }));
    expect(replayError(fenced, changed({}))).toContain('fenced');
  });

  it('rejects a record about an earlier broker incarnation', () => {
    const old = three.brokers.get(nodeId(2))?.brokerEpoch ?? brokerEpoch(0);
    const again = after(three, registered(2, 2));
    const fence = record('brokerUnfenced', { nodeId: nodeId(2), brokerEpoch: old });
    expect(replayError(again, fence)).toContain('not the registered one');
  });

  it('rejects the removal of a broker that still has replicas', () => {
    expect(replayError(three, record('brokerRemoved', { nodeId: nodeId(3) }))).toContain(
      'replicas',
    );
  });

  it('rejects overlapping producer ID blocks', () => {
    const block = (first: number) =>
      record('producerIdsAllocated', { first: producerId(first), count: 1000 });
    const image = after(three, block(0));
    expect(image.nextProducerId).toBe(1000);
    expect(replayError(image, block(999))).toContain('the next free ID is 1000');
    expect(after(image, block(1000)).nextProducerId).toBe(2000);
  });

  it('copies a stored response so that it does not retain its source buffer', () => {
    const response = Buffer.alloc(8_192, 7).subarray(0, 2);
    const done = record('requestDone', { requestId: 'r', response, revision: revision(0) });
    const kept = after(three, done).requests.byId.get('r')?.response;
    expect([kept, kept?.buffer.byteLength]).toEqual([response, 2]);
  });

  it('rejects a repeated request ID until it is evicted from the deduplication window', () => {
    const done = (n: number) =>
      record('requestDone', {
        requestId: `r${n}`,
        response: Buffer.of(n & 255),
        revision: revision(0),
      });
    const image = after(three, done(1));
    expect(image.requests.byId.get('r1')).toMatchObject({ revision: image.revision });
    expect(replayError(image, registered(4), done(1))).toContain('already applied');
    const many = Array.from({ length: limits.maxRememberedRequests }, (_, i) => done(i + 2));
    const full = after(image, ...many);
    expect(full.requests.byId.size).toBe(limits.maxRememberedRequests);
    expect(full.requests.byId.has('r1')).toBe(false);
    expect(full.requests.byId.has('r2')).toBe(true);
  });

  it('updates per-broker counts when partitions are added and topics deleted', () => {
    const two = after(
      three,
      record('partitionsAdded', {
        topicId: theTopic,
        partitions: [state([2, 3], { partition: partitionNumber(1) })],
      }),
    );
    expect(two.hosting.get(nodeId(2))).toMatchObject({ replicas: 2, leaders: 1 });
    expect([...partitionsOn(two, nodeId(1))].map((hosted) => hosted.partition.partition)).toEqual([
      0,
    ]);
    const gone = after(two, record('topicDeleted', { topicId: theTopic }));
    expect([gone.hosting.size, gone.partitionCount, gone.topics.size]).toEqual([0, 0, 0]);
    expect(topicNamed(gone, 'orders')).toBeUndefined();
  });

  it('rejects a duplicate topic or an invalid topic name', () => {
    expect(replayError(three, topicWith(state([1])))).toContain('exists');
    for (const name of ['', '.', '..', 'a/b', 'a\0', 'x'.repeat(250), 'é']) {
      const body = {
        topicId: theTopic,
        name,
        isInternal: false,
        config: new Map(),
        partitions: [],
      };
      expect(replayError(clusterOf(1), record('topicCreated', body))).toContain('topic name');
    }
  });
  it('uses defaults for invalid settings and ignores unknown ones', () => {
    const config = new Map([
      ['flush', 'sometimes'],
      ['min.insync.replicas', '-1'],
      ['later.setting', '1'],
    ]);
    const topicId = theTopic;
    const image = after(three, record('topicConfigChanged', { topicId, config }));
    const before = three.topics.get(theTopic)?.settings;
    const settings = image.topics.get(theTopic)?.settings;
    expect(settings?.flush).toBe(before?.flush);
    expect(settings?.minInsyncReplicas).toBe(2);
  });

  it('rejects a registration with an invalid address or rack', () => {
    const { body } = registered(9);
    if (body?.kind !== 'brokerRegistered') throw new Error('it is a registration');
    const changes = [{ port: 0 }, { peerPort: 65_536 }, { host: '' }, { rack: 'r'.repeat(65) }];
    for (const change of changes)
      expect(
        replayError(three, record('brokerRegistered', { ...body.value, ...change })),
      ).toBeDefined();
    expect(replayError(three, registered(9))).toBeUndefined();
  });
});

describe('metadata snapshot', () => {
  it('rebuilds the image after encoding and decoding', () => {
    const records = decodeRecords(encodeRecords([...snapshotRecords(three)]));
    const { image, rejected } = replaySnapshot(three.revision, records);
    expect(rejected).toBeUndefined();
    expect([...snapshotRecords(image)]).toEqual([...snapshotRecords(three)]);
    expect([...image.hosting.entries()].length).toBe(3);
    const delta = deltaBetween(emptyImage, image);
    expect(delta.brokers.length).toBe(3);
  });

  it('fails to decode when truncated, except at a record boundary', () => {
    const bytes = encodeRecords([...snapshotRecords(three)]);
    let failures = 0;
    for (let end = 0; end < bytes.length; end++) {
      try {
        const records = decodeRecords(bytes.subarray(0, end));
        expect(encodeRecords(records)).toEqual(bytes.slice(0, end));
      } catch (caught) {
        expect(caught).toMatchObject({ code: 'INVALID_REQUEST' });
        failures++;
      }
    }
    expect(failures).toBe(bytes.length - [...snapshotRecords(three)].length);
  });
});
