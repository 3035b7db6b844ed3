/** Draws the actions of a restless user of the lab. */

import type { Party } from '../../../../../tools/console/lesson-messages.ts';
import {
  type Action,
  consistencies,
  type Scenario,
  type TimedAction,
} from '../../../../../tools/demo/lab/messages.ts';
import { nodesOf } from '../../../../../tools/demo/lab/scenario.ts';
import type { SeededRandom } from '../../../../../tools/testing/virtual/seeded-random.ts';
import { choose } from '../../../../sim/world.ts';

export function drawActions(
  random: SeededRandom,
  cluster: Pick<Scenario, 'brokers' | 'replicas'>,
  count: number,
): TimedAction[] {
  const pick = <const Value>(...values: Value[]): Value => choose(random, values);
  const { brokers, controllers } = nodesOf(cluster);
  const node = () => pick(...brokers, ...brokers, ...controllers);
  const parties: Party[] = [...brokers, ...controllers, 'producer', 'consumer'];
  const links = () => {
    const from = pick(...parties);
    const others = parties.filter((party) => party !== from);
    return { from, to: pick(others, [pick(...others)]), isOneWay: pick(true, false) };
  };
  const settings = () =>
    pick(
      { acks: pick('leader', 'semi-sync', 'all') },
      { minIsr: 1 + random.below(cluster.replicas) },
      {
        readFrom: pick<'leader' | number>('leader', 1 + random.below(cluster.replicas)),
        consistency: pick(...consistencies),
      },
      { flush: pick('ack', 'os') },
      { maxLagMs: pick(100, 1_000, 5_000) },
      { network: pick('local', 'zones', 'regions', 'remote-replica', 'remote-client') },
    );
  const draws: (() => Action)[] = [
    () => ({ kind: pick('send', 'read', 'heal-all', 'heal-all', 'force-election') }),
    () => ({ kind: 'stream', perSecond: pick(0, 2, 10) }),
    () => ({ kind: pick('crash', 'cut-power', 'freeze'), node: node() }),
    () => ({ kind: pick('wipe', 'resume', 'resume'), node: pick(...brokers) }),
    () => ({ kind: 'restart', node: node() }),
    () => ({ kind: pick('restart', 'resume'), node: node() }),
    () => ({ kind: 'slow-disk', node: node(), flushMs: pick(0, 0, 300, 60_000) }),
    () => ({ kind: pick('cut', 'heal'), ...links() }),
    () => ({ kind: 'delay', ...links(), delayMs: pick(0, 50, 3_000) }),
    () => ({ kind: 'configure', settings: settings() }),
  ];
  let atMs = 300;
  const stopped = new Set<number>();
  const drawn = Array.from({ length: count }, (_, index): TimedAction[] => {
    atMs += pick(0, 0.5, 7, 300, 1_500);
    const action = pick(...draws)();
    if (['crash', 'cut-power', 'wipe'].includes(action.kind) && 'node' in action)
      stopped.add(action.node);
    if (index % 25 < 24) return [{ ...action, atMs }];
    // Without repairs, most of a run would find the cluster down.
    const repairs: Action[] = [
      { kind: 'heal-all' },
      ...[...brokers, ...controllers].flatMap((node): Action[] => [
        { kind: stopped.delete(node) ? 'restart' : 'resume', node },
        { kind: 'slow-disk', node, flushMs: 0 },
      ]),
    ];
    atMs += 3_000;
    return [action, ...repairs].map((each) => ({ ...each, atMs: atMs - 3_000 }));
  });
  return [{ kind: 'stream', perSecond: 5, atMs: 0 }, ...drawn.flat()];
}
