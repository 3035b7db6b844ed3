/** Kafka's admin requests are lists of items, each of which succeeds or fails on its own. */

import { HighwaterError } from '../../../../proto/model/errors.ts';
import {
  type NodeId,
  nodeId,
  type PartitionNumber,
  partitionNumber,
} from '../../../../proto/model/ids.ts';
import { quoteName } from '../../../api/hosted-partitions.ts';
import { itemMicros, nextTurn, type RequestContext } from '../../../api/request.ts';
import { servePerKey } from '../per-key.ts';

const defaultTimeoutMs = 30_000;

export interface ItemHandler<Item, Result> {
  run(item: Item): Promise<Result>;
  fail(error: HighwaterError, item: Item): Result;
  /** Names the item. If several have one name, all of them fail, since they could run in any order. */
  nameOf(item: Item): string;
}

/** Returns the result of each distinct item, in request order. */
export async function runItems<Item, Result>(
  context: RequestContext,
  items: readonly Item[],
  handler: ItemHandler<NoInfer<Item>, Result>,
): Promise<Result[]> {
  const byName = new Map<string, { item: Item; isRepeated: boolean }>();
  for (const item of items) {
    if (context.lane.mustYield(itemMicros)) await nextTurn(context);
    const name = handler.nameOf(item);
    byName.set(name, { item, isRepeated: byName.has(name) });
  }
  return servePerKey(
    context,
    byName,
    async ([name, { item, isRepeated }]) => {
      if (isRepeated) throw invalidRequest(`the request lists ${name} more than once`);
      return handler.run(item);
    },
    ([, { item }], error) => handler.fail(error, item),
  );
}

export interface PartitionItem {
  readonly topic: string;
  readonly partitionIndex: number;
}

/** Like `runItems` for partitions, with the results grouped by topic as most responses have them. */
export async function runPartitions<Item extends PartitionItem, Result>(
  context: RequestContext,
  items: readonly Item[],
  handler: {
    run(item: Item, partition: PartitionNumber): Promise<Result>;
    fail(error: HighwaterError): Result;
  },
): Promise<{ name: string; partitions: (Result & { partitionIndex: number })[] }[]> {
  const results = await runItems(context, items, {
    // The name is cut, because one very long name can stand for thousands of partitions.
    nameOf: ({ topic, partitionIndex }) => `partition ${partitionIndex} of ${quoteName(topic)}`,
    run: async (item) => {
      if (item.partitionIndex < 0)
        throw new HighwaterError(
          'UNKNOWN_PARTITION',
          `partition ${item.partitionIndex} does not exist`,
        );
      return { item, result: await handler.run(item, partitionNumber(item.partitionIndex)) };
    },
    fail: (error, item) => ({ item, result: handler.fail(error) }),
  });
  const topics = new Map<string, (Result & { partitionIndex: number })[]>();
  for (const { item, result } of results) {
    topics.getOrInsert(item.topic, []).push({ ...result, partitionIndex: item.partitionIndex });
  }
  return Array.from(topics, ([name, partitions]) => ({ name, partitions }));
}

/** A timeout of 0 asks Kafka not to wait for the outcome. Waiting is harmless, and reports it. */
export function requestTimeout({ timeoutMs }: { readonly timeoutMs: number }): number {
  return timeoutMs > 0 ? timeoutMs : defaultTimeoutMs;
}

export function replicaList(brokerIds: readonly number[]): { replicas: NodeId[] } {
  const invalid = brokerIds.find((id) => id < 1);
  if (invalid !== undefined)
    throw new HighwaterError(
      'INVALID_REASSIGNMENT',
      `broker ${invalid} is not registered; node IDs start at 1`,
    );
  if (brokerIds.length === 0)
    throw new HighwaterError('INVALID_REASSIGNMENT', 'the replica list is empty');
  return { replicas: brokerIds.map(nodeId) };
}

export function invalidRequest(message: string): HighwaterError {
  return new HighwaterError('INVALID_REQUEST', message);
}
