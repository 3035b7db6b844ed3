/** Sends the same seeded sequences of requests to Apache Kafka and to Highwater. See README.md. */
import { expect, it } from 'vitest';
import { findCoordinatorApi } from '../../../proto/kafka/messages/groups.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';
import { startKafka } from '../apache-kafka.ts';
import { Java, skipWithout } from '../toolchains.ts';
import { type Addresses, Comparison } from './comparison.ts';
import { classicGroups } from './families/classic-groups.ts';
import { consumerGroups } from './families/consumer-groups.ts';
import { fetchSessions } from './families/fetch-sessions.ts';
import { mixedGroups } from './families/mixed-groups.ts';
import { offsets } from './families/offsets.ts';
import { records } from './families/records.ts';
import { shareGroups } from './families/share-groups.ts';
import { topics } from './families/topics.ts';
import { transactionFamilies } from './families/transactions.ts';
import type { Family } from './sequence.ts';

const allFamilies: readonly Family[] = [
  topics,
  records,
  fetchSessions,
  offsets,
  classicGroups,
  consumerGroups,
  mixedGroups,
  ...transactionFamilies,
  shareGroups,
];

const {
  DIFF_KAFKA: runningKafka,
  DIFF_FAMILY: onlyFamilies,
  DIFF_SEED: onlySeed,
  DIFF_SEQUENCES: total = '500',
} = process.env;
const families = allFamilies.filter(({ name }) => onlyFamilies?.split(',').includes(name) ?? true);
const concurrency = 16;
const maxReports = 10;
/** Within this many seeds, a family must reach half of its goals, and all of them. */
const seedsForGoals = { half: 10, all: 50 };

it('Highwater responds as Apache Kafka does, apart from the listed differences', async (context) => {
  expect(families, `DIFF_FAMILY takes ${allFamilies.map(({ name }) => name).join()}`).not.toEqual(
    [],
  );
  expect(Number(onlySeed ?? total), 'DIFF_SEED or DIFF_SEQUENCES').toBeGreaterThan(0);
  if (runningKafka === undefined) skipWithout(context, 'java', 'mvn');
  const cluster = await ProcessCluster.start({ nodes: 1 });
  context.onTestFinished(() => cluster.stop());
  await using kafka =
    runningKafka === undefined
      ? await startKafka(context, await Java.install(), cluster.directory)
      : undefined;
  const addresses = {
    kafka: kafka?.address ?? runningKafka ?? '',
    highwater: cluster.brokers.join(),
  };
  for (const address of Object.values(addresses))
    await expect
      .poll(() => findCoordinators(address), { timeout: 180_000, interval: 250 })
      .toEqual([0, 0]);

  const length = Math.ceil(Number(total) / families.length);
  const seeds = onlySeed ? [Number(onlySeed)] : Array.from({ length }, (_, index) => index + 1);
  const problems: string[] = [];
  for (const family of families) problems.push(...(await runFamily(addresses, family, seeds)));
  expect(problems.join('\n\n')).toBe('');
});

/** Resolves to the error codes for a group and a transaction. Asking creates the internal topics. */
async function findCoordinators(address: string): Promise<number[]> {
  using connection = await KafkaTestClient.connect(address);
  const find = (keyType: number) => connection.send(findCoordinatorApi, 3, { key: 'any', keyType });
  return [(await find(0)).errorCode, (await find(1)).errorCode];
}

/** Prints the shortest sequence for each kind of failure, and resolves to a report of each. */
async function runFamily(addresses: Addresses, family: Family, seeds: number[]): Promise<string[]> {
  const runs = new Map<Comparison, number>();
  await forEachConcurrent(seeds, concurrency, async (seed) => {
    runs.set(await Comparison.run(addresses, family, seed), seed);
  });
  const results = [...runs.keys()].sort((a, b) => a.transcript.length - b.transcript.length);
  const problems = new Map<string, string>();
  for (const result of results) {
    const { failure, transcript } = result;
    if (failure === undefined || problems.has(failure.summary) || problems.size === maxReports)
      continue;
    const rerun = `DIFF_FAMILY=${family.name} DIFF_SEED=${runs.get(result)} npm run suite -- compat differential`;
    problems.set(failure.summary, [failure.summary, rerun, failure.details].join('\n'));
    const steps = transcript.map((line, index) => `  ${index + 1}. ${line}`);
    process.stdout.write(['', failure.summary, rerun, ...steps, ''].join('\n'));
  }
  const missed = family.goals.filter((goal) => !results.some(({ reached }) => reached.has(goal)));
  const mayMiss = seeds.length < seedsForGoals.all ? family.goals.length / 2 : 0;
  if (seeds.length >= seedsForGoals.half && missed.length > mayMiss)
    problems.set('goals', `never reached ${missed.join(', ')}`);
  const figures = [
    `${results.length} sequences`,
    `${results.flatMap(({ transcript }) => transcript).length} steps`,
    `${family.goals.length - missed.length} of ${family.goals.length} goals`,
    `${new Set(results.flatMap(({ accepted }) => [...accepted])).size} listed differences`,
    `${results.filter(({ reached }) => reached.has('end true')).length} ran to the end`,
    `${results.filter(({ failure }) => failure).length} failed`,
  ];
  process.stdout.write(`\n${family.name}: ${figures.join(', ')}\n`);
  return Array.from(problems.values(), (problem) => `${family.name}: ${problem}`);
}
