/** The rows of `compare` in which real packets take 30, 60 and 80 ms between the nodes. */
import { mkdtemp } from 'node:fs/promises';
import { join } from 'node:path';
import { Network } from '../../tools/testing/network.ts';
import type { BenchContext } from '../bench.ts';
import { addressOf, Namespaces } from '../harness/namespaces.ts';
import { type Placement, startKafka, startPlacedHighwater } from '../peers/peer-cluster.ts';
import { System } from './system.ts';
import { workloads } from './workloads.ts';

/** One fetcher for each partition, and fetches that fill a round trip. The kernel sizes the socket buffers. */
const distantKafkaSettings = [
  'num.replica.fetchers=6',
  'replica.fetch.max.bytes=16777216',
  'replica.fetch.response.max.bytes=67108864',
];

export const regionsNote = `network namespaces with delayed Ethernet frames and TCP buffers of up to 32 MB; the client is next to every node; a long warm-up with small requests, and two rounds for each row; Kafka also has ${distantKafkaSettings.join(' ')}`;

const { awaited, quiet } = workloads;
const smallRequests = { ...awaited, options: { ...awaited.options, clients: 256 } };
const loads = {
  regions_one: { ...awaited, options: { ...awaited.options, clients: 1 } },
  regions_awaited: awaited,
  regions_quiet: { ...quiet, options: { ...quiet.options, rate: 200 } },
  regions_bulk: { command: 'produce', partitions: 6, options: {} },
} as const;

export async function compareRegions(
  context: BenchContext,
  count: number,
  seconds: number,
): Promise<void> {
  const { run, directory } = context;
  if (Namespaces.missing() !== undefined) throw new Error(Namespaces.missing());
  await using namespaces = new Namespaces();
  await namespaces.build(new Network('regions', 3), await mkdtemp(join(directory, 'wires-')));
  const placement: Placement = { addressOf, prefixFor: (host) => namespaces.enter(host) };
  await using kafka = await startKafka(directory, { placement, settings: distantKafkaSettings });
  await using ours = await startPlacedHighwater(directory, placement);
  const prefix = namespaces.enter('client');
  const systems = {
    highwater: new System('highwater', { ...ours, prefix }),
    kafka: new System('kafka', { ...kafka, prefix }),
  };
  for (const system of Object.values(systems)) await system.createResidentTopic();
  // These clusters are new, and the rows make too few requests to warm them up.
  await run.warmUp(1, {
    regions_highwater: () => systems.highwater.run(smallRequests, 4 * seconds),
    regions_kafka: () => systems.kafka.run(smallRequests, 20 * seconds),
  });
  const rounds = [
    ...Object.entries(loads).map(
      ([name, load]) => [name, (at: System) => at.run(load, seconds)] as const,
    ),
    ['regions_transactions', (at: System) => at.transactions(2 * seconds)] as const,
  ];
  for (const [name, round] of rounds) {
    const contenders = Object.fromEntries(
      Object.entries(systems).map(([key, system]) => [`${name}_${key}`, () => round(system)]),
    );
    await run.warmUp(2, contenders);
    await run.measure(count, contenders);
  }
}
