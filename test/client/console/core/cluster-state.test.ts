import { describe, expect, it } from 'vitest';
import { applyMessage, emptyState } from '../../../../client/console/core/cluster-state.ts';
import { concerns, groupEvents, kindWords } from '../../../../client/console/core/event-groups.ts';
import { gapScale, niceCeiling, placeOn } from '../../../../client/console/core/gap-scale.ts';
import { gapOf, healthOf } from '../../../../client/console/core/partition-health.ts';
import { createHistory, remember } from '../../../../client/console/core/partition-history.ts';
import { createRateMeter, measure } from '../../../../client/console/core/rates.ts';
import { summarySubject } from '../../../../proto/console/event-subjects.ts';
import type {
  EventRow,
  NodeRow,
  PartitionRow,
  StateMessage,
} from '../../../../proto/console/messages.ts';

const row: PartitionRow = {
  topic: 1,
  partition: 0,
  leader: 1,
  leaderEpoch: 1,
  partitionEpoch: 1,
  replicas: [1, 2, 3],
  isr: [1, 2, 3],
  minInsyncReplicas: 2,
  isUnderReplicated: false,
  elr: [],
  semiSync: [],
  suspects: [],
};

function message(over: Partial<StateMessage>): StateMessage {
  return {
    kind: 'state',
    isFull: false,
    wallMs: 1_000,
    revision: 1,
    isStale: false,
    controller: 1,
    term: 1,
    nodes: [],
    topics: [],
    goneTopics: [],
    partitions: [],
    replicas: [],
    ...over,
  };
}

const orders = { handle: 1, name: 'orders', isInternal: false };
const whole = message({
  isFull: true,
  topics: [orders],
  partitions: [row],
  replicas: [
    [1, 0, 1, 0, 100, 100, 80, 1],
    [1, 0, 2, 0, 90, 80, 80, -1],
    [1, 0, 3, 0, 10, 10, 10, -1],
  ],
});

function stateOf(...messages: StateMessage[]) {
  const state = emptyState();
  for (const one of messages) applyMessage(state, one);
  return state;
}

describe('the state of the page', () => {
  it('is the snapshot with the changes after it', () => {
    const state = stateOf(
      whole,
      message({ partitions: [{ ...row, isr: [1] }], replicas: [[1, 0, 1, 0, 120, 120, 80, 1]] }),
    );
    const [view] = state.ordered;
    if (view === undefined) throw new Error('the partition is not there');
    expect(healthOf(view)).toBe('below-minimum');
    expect(gapOf(view)).toBe(40);
  });

  it('forgets what a later snapshot does not name, and topics that are gone', () => {
    expect(stateOf(whole, message({ isFull: true })).ordered).toEqual([]);
    expect(stateOf(whole, message({ goneTopics: [1] })).ordered).toEqual([]);
  });

  it('judges partitions by the settings that their topic has now', () => {
    const [view] = stateOf(
      whole,
      message({ topics: [orders], partitions: [{ ...row, minInsyncReplicas: 4 }] }),
    ).ordered;
    expect(view === undefined ? undefined : healthOf(view)).toBe('below-minimum');
  });

  it('shows an event once, whichever node tells it', () => {
    const state = stateOf(whole);
    applyMessage(state, { kind: 'events', events: [event(1)] });
    applyMessage(state, { kind: 'events', events: [event(1), event(2)] });
    expect(state.events.map(({ sequence }) => sequence)).toEqual([1, 2]);
    // The next active controller has copied them, and tells them in its own term.
    const again = [event(1), event(2), event(3)].map((one) => ({ ...one, term: one.term + 1 }));
    applyMessage(state, { kind: 'events', events: again });
    expect(state.events.map(({ sequence }) => sequence)).toEqual([1, 2, 3]);
  });
});

it('events stand in the order in which they were decided, whatever the clocks of the controllers say', () => {
  const state = stateOf(whole);
  applyMessage(state, { kind: 'events', events: [{ ...event(1), wallMs: 3_600_000 }] });
  applyMessage(state, { kind: 'events', events: [event(2), event(3)] });
  expect(state.events.map(({ sequence }) => sequence)).toEqual([1, 2, 3]);
  expect(groupEvents(state.events, 10).map(({ count }) => count)).toEqual([2, 1]);
});

describe('the picture', () => {
  it('reaches from the slowest member of the in-sync set to the log end', () => {
    const [view] = stateOf(whole, message({ partitions: [{ ...row, isr: [1, 2] }] })).ordered;
    if (view === undefined) throw new Error('the partition is not there');
    const scale = gapScale(view, undefined);
    expect(scale).toEqual({ from: 50, to: 100 });
    expect(placeOn(scale, 10)).toBe(0);
    expect(placeOn(scale, 80)).toBeCloseTo(0.6);
  });

  it('without a leader is not drawn by a replica that has moved away', () => {
    const moved = { ...row, leader: null, replicas: [2, 4], isr: [2, 4] };
    const [view] = stateOf(whole, message({ partitions: [moved] })).ordered;
    if (view === undefined) throw new Error('the partition is not there');
    expect(gapScale(view, undefined)).toEqual({ from: 70, to: 90 });
    expect(gapOf(view)).toBe(10);
  });

  it('keeps its width while that fits', () => {
    const [view] = stateOf(whole, message({ partitions: [{ ...row, isr: [1, 2] }] })).ordered;
    if (view === undefined) throw new Error('the partition is not there');
    expect(gapScale(view, 200).to).toBe(200);
    expect(gapScale(view, 20).to - gapScale(view, 20).from).toBe(50);
    expect([3, 20, 21, 1_000, 1_001].map(niceCeiling)).toEqual([5, 20, 50, 1_000, 2_000]);
  });
});

describe('the timeline', () => {
  it('is of one cluster, also where another one comes to answer at the same address', () => {
    const state = emptyState();
    const keptAfter = (clusterId: string): number => {
      applyMessage(state, { kind: 'events', events: [event(1)] });
      applyMessage(state, { kind: 'hello', node: 1, clusterId });
      return state.events.length;
    };
    expect(['one', '', 'one', '', 'other'].map(keptAfter)).toEqual([1, 1, 1, 1, 0]);
  });

  it('tells what happened to many for one reason at once as one', () => {
    const events = Array.from({ length: 1_000 }, (_, at) => event(at));
    const [group, ...others] = groupEvents(events, 10);
    expect(group?.count).toBe(1_000);
    expect(others).toEqual([]);
  });

  it('of a partition has events of nodes, and none of a topic that is named like them', () => {
    const many = summarySubject(30, 'orders/1');
    const subjects = ['orders/0', 'orders/1', 'broker 3', 'controller 1', 'brokerage/0', many];
    const shown = subjects.filter((subject) => concerns({ ...event(1), subject }, 'orders/0'));
    expect(shown).toEqual(['orders/0', 'broker 3', 'controller 1', many]);
  });

  it('says whether an in-sync set grew or shrank', () => {
    const evidence = { before: '1,2,3', isr: '1,2' };
    expect(kindWords({ ...event(1), kind: 'isr-changed', evidence })).toBe('ISR shrank');
    const ofMany = { before: '1,3 or 2,3', isr: '1,3,2 or 2,3,1' };
    expect(kindWords({ ...event(1), kind: 'isr-changed', evidence: ofMany })).toBe('ISR grew');
  });
});

describe('what the page remembers', () => {
  const bills = { ...orders, handle: 2, name: 'bills' };

  it('is of the same topic when another stream gives it another handle', () => {
    const history = createHistory();
    remember(history, stateOf(whole), undefined);
    const again = {
      isFull: true,
      topics: [
        { ...bills, handle: 1 },
        { ...orders, handle: 2 },
      ],
    };
    const partitions = [row, { ...row, topic: 2, leader: 2 }];
    remember(history, stateOf(whole, message({ ...again, partitions })), undefined);
    const leaders = (name: string) => history.stretches.get(name)?.map(({ leader }) => leader);
    expect([leaders('orders/0'), leaders('bills/0')]).toEqual([[1, 2], [1]]);
  });

  it('says how far its replicas are behind, and not who gave its replica away', () => {
    const history = createHistory();
    const moved = message({ partitions: [{ ...row, replicas: [1, 2], isr: [1, 2] }] });
    remember(history, stateOf(whole, moved), undefined);
    const [gap] = history.gaps.get('orders/0') ?? [];
    expect(gap?.storedBehind).toEqual(
      new Map([
        [1, 0],
        [2, 20],
      ]),
    );
  });

  it('goes with a topic that is deleted', () => {
    const history = createHistory();
    const both = [whole, message({ topics: [bills], partitions: [{ ...row, topic: 2 }] })];
    remember(history, stateOf(...both), undefined);
    history.scales.set('orders/0', 20);
    remember(history, stateOf(...both, message({ goneTopics: [1] })), undefined);
    expect(history.scales.size).toBe(0);
    expect([...history.gaps.keys(), ...history.stretches.keys()]).toEqual(['bills/0', 'bills/0']);
  });
});

describe('when the clock of the node is set back', () => {
  it('rates go on at once', () => {
    const meter = createRateMeter();
    measure(meter, [node(0)], 9_000);
    measure(meter, [node(1_000)], 10_000);
    measure(meter, [node(2_000)], 1_000);
    measure(meter, [node(3_000)], 2_000);
    expect(meter.samples.map(({ wallMs }) => wallMs)).toEqual([2_000]);
  });

  it('nothing is remembered of a time to come', () => {
    const history = createHistory();
    remember(history, stateOf(message({ ...whole, wallMs: 10_000 })), undefined);
    remember(history, stateOf(message({ ...whole, wallMs: 1_000 })), undefined);
    expect(history.stretches.get('orders/0')?.map(({ fromMs }) => fromMs)).toEqual([1_000]);
    expect(history.gaps.get('orders/0')?.map(({ wallMs }) => wallMs)).toEqual([1_000]);
  });
});

it('rates count a node that began anew from zero', () => {
  const meter = createRateMeter();
  measure(meter, [node(5_000)], 1_000);
  measure(meter, [node(6_000)], 2_000);
  measure(meter, [node(500)], 3_000);
  expect(meter.samples.map((one) => one.writtenBytesPerSecond)).toEqual([1_000, 500]);
});

it('rates are of now, also when a node was not heard for long', () => {
  const meter = createRateMeter();
  // The first to look after an hour is told what was heard then.
  measure(meter, [{ ...node(0), heardMs: 3_600_000 }], 1_000);
  measure(meter, [node(9_000_000)], 2_000);
  measure(meter, [node(9_001_000)], 3_000);
  expect(meter.samples.map((one) => one.writtenBytesPerSecond)).toEqual([0, 1_000]);
});

function event(sequence: number): EventRow {
  return {
    sequence,
    term: 1,
    revision: sequence,
    wallMs: 1_000,
    kind: 'leader-elected',
    subject: `orders/${sequence}`,
    reason: 'leader-lost',
    evidence: {},
  };
}

function node(producedBytes: number): NodeRow {
  return {
    id: 1,
    address: '',
    rack: '',
    state: 'active',
    intent: 'serve',
    voter: null,
    leaders: 0,
    replicas: 0,
    heardMs: 0,
    http: '',
    figures: {
      isReady: true,
      residentBytes: 0,
      loopDelayUs: 0,
      producedBytes,
      producedRecords: 0,
      fetchedBytes: 0,
      produceMs: [],
    },
  };
}
