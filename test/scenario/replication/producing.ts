/** What producers ask of the brokers of a world. */
import type { ProducerVerdict } from '../../../broker/replication/core/inputs.ts';
import type { Acks } from '../../../proto/model/acks.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { brokerOf, feed, type World } from './world.ts';

/** A producer sends one record; returns its id. */
export function produce(world: World, node: NodeId, acks: Acks): number {
  world.records++;
  request(world, node, { id: world.records, acks }, { kind: 'fresh' });
  return world.records;
}

/** A producer sends a record again: the leader's producer state finds it in its log, or does not. */
export function retry(world: World, node: NodeId, id: number, acks: Acks): void {
  const at = brokerOf(world, node).records.findIndex((record) => record.id === id);
  const verdict: ProducerVerdict =
    at < 0
      ? { kind: 'fresh' }
      : { kind: 'duplicate', baseOffset: offset(at), endOffset: offset(at + 1) };
  request(world, node, { id, acks }, verdict);
}

function request(
  world: World,
  node: NodeId,
  { id, acks }: { id: number; acks: Acks },
  verdict: ProducerVerdict,
): void {
  // The driver refuses while the log is being cut, and the core hears nothing of it.
  if (brokerOf(world, node).cut !== undefined) return;
  world.requests.push({ id, acks, response: '' });
  const token = world.requests.length - 1;
  const { nowMs } = world;
  const deadlineMs = nowMs + 30_000;
  const common = { token, count: 1, acks, deadlineMs, nowMs, verdict };
  feed(world, node, { kind: 'produce', ...common, expectedOffset: undefined, isDiskFull: false });
}
