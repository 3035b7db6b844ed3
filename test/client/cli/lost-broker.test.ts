import { afterEach, expect, it } from 'vitest';
import type { Command } from '../../../client/cli/command.ts';
import { clusterOptions, withClient } from '../../../client/cli/connection.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { runTyped } from '../support/run-typed.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

/** Meets the cluster, and then needs a broker that is down. */
const verb: Command = {
  options: clusterOptions,
  examples: [],
  run: (input) =>
    withClient(input, () =>
      Promise.reject(new HighwaterError('CONNECTION_LOST', 'connect ECONNREFUSED 10.0.0.3:9092')),
    ),
};

it('who has reached the cluster and not one of its brokers is not told to name others', async () => {
  cluster = new FakeCluster();
  const { code, err } = await runTyped(cluster, verb, '');
  expect(err).toMatch(/ECONNREFUSED.*\n.*cluster describe/);
  expect(err).not.toContain('--brokers');
  expect(code).toBe(1);
});

it('who has reached nobody is', async () => {
  cluster = new FakeCluster();
  for (const id of [1, 2, 3]) cluster.hang(id);
  const { code, err } = await runTyped(cluster, verb, '');
  expect(err).toMatch(/none of .* answered[\s\S]*Does a broker listen/);
  expect(code).toBe(3);
});

it('who gave less time than the first attempt took is told how much it was', async () => {
  cluster = new FakeCluster();
  for (const id of [1, 2, 3]) cluster.hang(id);
  const { code, err } = await runTyped(cluster, verb, '--timeout 200');
  expect(err).toMatch(/none of .* answered within 200 ms \[CONNECTION_LOST\]/);
  expect(code).toBe(3);
});
