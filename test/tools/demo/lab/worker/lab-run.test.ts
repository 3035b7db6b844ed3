import { describe, expect, it } from 'vitest';
import type { TimedAction } from '../../../../../tools/demo/lab/messages.ts';
import { defaultScenario } from '../../../../../tools/demo/lab/scenario.ts';
import { SeededRandom } from '../../../../../tools/testing/virtual/seeded-random.ts';
import { Player, play } from './play.ts';
import { drawActions } from './random-actions.ts';

const { settings } = defaultScenario('test');
const failover: TimedAction[] = [
  { kind: 'stream', perSecond: 5, atMs: 0 },
  { kind: 'cut', from: 1, to: [2, 3], atMs: 300 },
  { kind: 'cut-power', node: 1, atMs: 700 },
];

describe('a run of the lab', () => {
  it('draws the way of a record from the producer to the followers and the consumer', async () => {
    const player = await play({ actions: [{ kind: 'send', atMs: 0 }] }, 100);
    const messages = player.all('message');
    expect(messages.map(({ from, to, type }) => `${from} ${type} ${to}`)).toEqual([
      'producer records 1',
      '1 records 2',
      '1 records 3',
      '2 ack 1',
      '3 ack 1',
      '1 ack producer',
      '1 records consumer',
      '1 watermark 2',
      '1 watermark 3',
    ]);
    expect(messages[1]?.text).toBe('Node 1 copies record A to node 2, at offset 0.');
    for (const { id, dueMs } of messages) {
      const arrival = player.all('arrival').find((each) => each.id === id);
      expect(arrival?.isDropped).toBe(false);
      expect(arrival?.atMs).toBeCloseTo(dueMs, 2);
    }
    expect(player.all('totals').at(-1)).toMatchObject({ acknowledged: 1, read: 1, lost: 0 });
  });

  it.each([
    ['leader', 2],
    ['all', 0],
  ] as const)('at acks=%s loses %i records with a leader that was cut off', async (acks, lost) => {
    const player = await play({ settings: { ...settings, acks }, actions: failover }, 5_000);
    expect(player.all('totals').at(-1)).toMatchObject({ lost });
    expect(player.all('audit').flatMap((audit) => audit.lost.map(({ value }) => value))).toEqual(
      ['C', 'D'].slice(0, lost),
    );
    const dropped = new Set(player.all('arrival').flatMap((end) => (end.isDropped ? end.id : [])));
    const copies = player.all('message').filter(({ from, label }) => from === 1 && label === 'C');
    expect(copies.map(({ id }) => dropped.has(id))).toEqual([true, true]);
  });

  it.each(['all', 'leader'] as const)(
    'counts a record at acks=%s as lost once its last copy is wiped, without an election',
    async (acks) => {
      const wipes = [4, 5, 6, 1, 2, 3].map(
        (node, index) => ({ kind: 'wipe', node, atMs: 100 + index }) as const,
      );
      const actions: TimedAction[] = [{ kind: 'send', atMs: 0 }, ...wipes];
      const player = await play({ settings: { ...settings, acks }, actions }, 200);
      expect(player.all('totals').find(({ lost }) => lost > 0)).toMatchObject({
        atMs: 105,
        lost: 1,
      });
      expect(player.all('narration').at(-1)?.why).toMatch(
        /^No replica has it any more\. That takes wiped disks/,
      );
    },
  );

  it('replays what a user did live, in any steps, and with or without heartbeats', async () => {
    const live = await Player.open({ actions: [{ kind: 'crash', node: 2, atMs: 2_000 }] });
    const actions: TimedAction[] = [];
    for (const { atMs: untilMs, ...action } of failover) {
      const step = { kind: 'advance', untilMs, stopAt: 'message', showsHeartbeats: true } as const;
      // Acts in the middle of a record's way.
      while ((await live.request(step)).nowMs < untilMs - 105);
      actions.push({ ...action, atMs: (await live.request({ kind: 'act', action })).nowMs });
    }
    await live.request({ kind: 'advance', untilMs: 4_000 });
    const replayed = await play({ actions }, 4_000);
    expect(replayed.progress?.trace).toBe(live.progress?.trace);
    expect(replayed.narration).toEqual(live.narration);
    expect(live.narration).not.toContain('Node 2 crashes.');
    expect(live.all('message').some(({ type }) => type === 'heartbeat')).toBe(true);
    expect(replayed.all('message').some(({ type }) => type === 'heartbeat')).toBe(false);
    expect((await play({ actions: actions.slice(0, 2) }, 4_000)).progress?.trace).not.toBe(
      live.progress?.trace,
    );
  });

  it('changes a setting once a controller is back, and ignores an action that does not apply', async () => {
    const actions: TimedAction[] = [
      ...[4, 5, 4].map((node) => ({ kind: 'crash', node, atMs: 0 }) as const),
      { kind: 'configure', settings: { minIsr: 3 }, atMs: 10 },
      { kind: 'restart', node: 4, atMs: 3_000 },
    ];
    const player = await play({ actions }, 7_000);
    expect(player.narration).toContain('Nothing happens, because node 4 is killed.');
    expect(player.all('partition').at(-1)?.minInsyncReplicas).toBe(3);
    expect(player.all('members').at(-1)?.activeControllers).toHaveLength(1);
  });

  it.each([1, 2, 3])(
    'keeps every guarantee under random actions, seed %i',
    {
      tags: 'slow',
    },
    async (seed) => {
      const cluster = { brokers: 2 + seed, replicas: 3 };
      const actions = drawActions(new SeededRandom(seed), cluster, 150);
      const player = await play({ ...cluster, seed, actions }, actions.at(-1)?.atMs ?? 0);
      expect(player.all('totals').at(-1)?.acknowledged).toBeGreaterThan(0);
      expect(player.all('election').length).toBeGreaterThan(0);
      const texts = [...player.all('narration'), ...player.all('message')];
      expect(texts.filter((fact) => /undefined|NaN|nodes \./.test(JSON.stringify(fact)))).toEqual(
        [],
      );
    },
  );
});
