/** `highwater bench` as a process, against running clusters and on one of its own. */
import { readdir } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { ProcessCluster } from '../../broker/testing/process-cluster.ts';
import { type Client, connect } from '../../client/index.ts';
import { password, startLoginNode } from '../broker/security/login/login-node.ts';
import { scratch } from '../proto/runtime/node/scratch.ts';
import { briefly, runBench, startBench } from '../support/run-bench.ts';

const endless = '--workload quiet --acks all --warm-up 0 --duration 10m';

describe('highwater bench on a running cluster', () => {
  let cluster: ProcessCluster;
  let client: Client;
  let at: string;

  beforeAll(async () => {
    cluster = await ProcessCluster.start({ nodes: 1 });
    client = await connect({ brokers: cluster.brokers });
    at = `--brokers ${cluster.brokers.join()}`;
  });
  afterAll(async () => {
    await client.close();
    await cluster.stop();
  });

  const benchTopics = async (): Promise<string[]> =>
    (await client.admin.listTopics())
      .map(({ name }) => name)
      .filter((name) => name.includes('bench'));
  const logEnds = async (topic: string): Promise<number> =>
    ((await client.admin.topicStats({ topic }))[0]?.partitions ?? []).reduce(
      (sum, { highWatermark }) => sum + Number(highWatermark),
      0,
    );
  /** Waits until the first sample is writing, and returns its topic. */
  async function sampleTopic(): Promise<string> {
    const find = async () => (await benchTopics()).find((name) => name.endsWith('-1')) ?? '';
    await expect.poll(async () => logEnds(await find()), { timeout: 60_000 }).toBeGreaterThan(50);
    return find();
  }

  it('bounds each sample, and removes its topics', async () => {
    const { rows } = await runBench(
      `${at} --quick --rounds 1 --warm-up 0 --acks all --flush os --generators 2 --max-disk 16MiB`,
    );
    const samples = rows.flatMap((row) => row.samples);
    expect(samples.map(({ kind }) => kind)).toEqual(['latency', 'throughput', 'load']);
    for (const { records } of samples) expect(records * 1024).toBeLessThanOrEqual(16 * 2 ** 20);
    expect(await benchTopics()).toEqual([]);
  });

  it('writes to a named topic as it is, within the disk limit, and keeps it', async () => {
    await client.admin.createTopic({ name: 'orders', partitions: 2 });
    await client.producer().send({ topic: 'orders', value: 'mine' });
    const { rows } = await runBench(`${at} ${briefly} --acks leader,all --topic orders`);
    expect(rows[0]?.scenario).toMatchObject({ partitions: 2, replicationFactor: 1, flush: 'ack' });
    expect((await logEnds('orders')) * 1024).toBeLessThan(64 * 2 ** 20);
    expect(await benchTopics()).toEqual([]);
  });

  it('counts a stall that outlasts a sample in the end-to-end latency too', async () => {
    const running = runBench(
      `${at} --workload quiet --acks all --warm-up 0 --rounds 1 --duration 4s`,
    );
    await sampleTopic();
    cluster.node(1).pause();
    // The length of the stall is the input of this test.
    await sleep(7_000);
    cluster.node(1).resume();
    const { ack, endToEnd } = (await running).rows[0]?.summary ?? {};
    expect(Math.min(ack?.max ?? 0, endToEnd?.max ?? 0)).toBeGreaterThan(6_000);
  });

  it('removes its topics after Ctrl-C', async () => {
    const bench = startBench(`${at} ${endless}`);
    await sampleTopic();
    bench.interrupt();
    expect(await bench.ended).toMatchObject({ code: 130, out: '' });
    expect(await benchTopics()).toEqual([]);
  });

  it('is invalid, and exits with 4, if a send fails', async () => {
    const bench = startBench(`${at} ${endless} --json`);
    await client.admin.alterTopic(await sampleTopic(), { 'max.message.bytes': 100 });
    const { code, out, err } = await bench.ended;
    expect([code, err]).toEqual([4, expect.stringMatching(/a send failed: .*TOO_LARGE/)]);
    expect(JSON.parse(out)).toMatchObject({ valid: false });
    expect(await benchTopics()).toEqual([]);
  });

  it("measures a second cluster alongside, both over Kafka's protocol", async () => {
    const other = await startLoginNode();
    onTestFinished(() => other.stop());
    const { rows, clusters } = await runBench(
      `${at} ${briefly} --workload keyed --acks all --kafka ${other.address} --kafka-user root`,
      { KAFKA_PASSWORD: password },
    );
    expect(clusters.map(({ protocol }) => protocol)).toEqual(['kafka', 'kafka']);
    expect(rows.map(({ scenario }) => scenario.cluster)).toEqual(['Highwater', 'Other Highwater']);
    expect(JSON.stringify(clusters)).not.toContain(password);
    const left = await other.root.admin.listTopics();
    expect(left.filter(({ isInternal }) => !isInternal)).toMatchObject([{ name: 'orders' }]);
  });

  it('fails instead of starting a cluster if the given one does not answer', async () => {
    const { code, err } = await startBench('--brokers 127.0.0.1:1 --timeout 200ms').ended;
    expect([code, err]).toEqual([3, expect.not.stringContaining('Starting a cluster')]);
    expect((await startBench('--kafka 127.0.0.1:1').ended).code).toBe(3);
  });
});

describe('highwater bench on a cluster of its own', () => {
  it('shows a pause of the leader in the percentiles, and loses nothing when it is killed', async () => {
    const { rows } = await runBench(
      '--quick --warm-up 0 --acks all --fault pause-leader,kill-leader',
    );
    const [paused, killed] = rows.map(({ summary }) => summary);
    // A third of the records fall due during the pause. A closed loop would time only one of them.
    expect(paused?.ack?.p90).toBeGreaterThan(500);
    expect(paused?.ack?.p99).toBeGreaterThan(900);
    expect([killed?.lost, rows[1]?.samples[0]?.records]).toEqual([0, 3_000]);
  });

  it('leaves no process or file after Ctrl-C', async () => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    const bench = startBench(`--data ${root} ${endless}`);
    await expect.poll(() => bench.text.err, { timeout: 120_000 }).toContain('Round 1');
    bench.interrupt();
    expect((await bench.ended).code).toBe(130);
    expect([bench.hasProcesses(), await readdir(root)]).toEqual([false, []]);
  });
});
