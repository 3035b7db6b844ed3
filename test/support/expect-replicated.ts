import { expect } from 'vitest';
import type { Client } from '../../client/index.ts';
import type { TopicPartition } from '../../proto/model/ids.ts';
import { readReplica, until } from '../../tools/testing/cluster-view.ts';
import type { History } from '../../tools/testing/history.ts';

/**
 * Asserts that each replica has every acknowledged record exactly once, in order, and nothing
 * unexpected. Polls first, because records acknowledged at `leader` or `semi-sync` become readable
 * only when the high watermark passes them.
 */
export async function expectReplicated(
  client: Client,
  place: TopicPartition,
  { history, replicas }: { readonly history: History; readonly replicas: readonly number[] },
): Promise<void> {
  for (const replica of replicas) {
    const found = await until(
      () => readReplica(client, place, replica),
      (records) => history.missing(records).length === 0,
      `replica ${replica} to have every acknowledged record`,
      5_000,
    ).catch(() => readReplica(client, place, replica));
    const { acknowledged, ...violations } = history.check(found);
    const missing = history.missing(found);
    expect(acknowledged).toBeGreaterThan(0);
    expect({ replica, ...violations, missing }).toEqual({
      replica,
      lost: 0,
      duplicated: 0,
      unexpected: 0,
      damaged: 0,
      misplaced: 0,
      missing: [],
    });
  }
}
