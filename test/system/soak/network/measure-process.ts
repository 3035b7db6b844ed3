/** Prints the median latency of each acks level as JSON, with node 1 as the leader. */
import { type Acks, connect } from '../../../../client/index.ts';

const levels: readonly Acks[] = ['leader', 'semi-sync', 'all'];
const samples = 51;
const record = { topic: 'latency', value: Buffer.alloc(1_000) };

await using client = await connect({ brokers: process.argv.slice(2), connectTimeoutMs: 60_000 });
while ((await client.admin.describeCluster()).brokers.filter(isActive).length < 3)
  await new Promise((resolve) => setTimeout(resolve, 100));
// Flushes would only add the same noise to both networks.
const config = { flush: 'os' } as const;
await client.admin.createTopic({ name: record.topic, assignment: [[1, 2, 3]], config });
const producer = client.producer();
await producer.send(record);
const medians: Partial<Record<Acks, number | undefined>> = {};
for (const acks of levels) {
  const latenciesMs: number[] = [];
  while (latenciesMs.length < samples) {
    const startMs = performance.now();
    await producer.send(record, { acks });
    latenciesMs.push(performance.now() - startMs);
  }
  medians[acks] = latenciesMs.sort((a, b) => a - b)[(samples - 1) / 2];
}
process.stdout.write(JSON.stringify(medians));

function isActive({ state }: { readonly state: string }): boolean {
  return state === 'active';
}
