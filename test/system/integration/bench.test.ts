/** `highwater bench` as a process, against running clusters and on one of its own. */
import { readdir } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { password, startLoginNode } from '../../broker/security/login/login-node.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { briefly, runBench, startBench } from '../../support/run-bench.ts';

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
      `${at} --quick --rounds 1 --warm-up 0 --acks all --workload bulk --generators 2 --max-disk 16MiB`,
    );
    const samples = rows.flatMap((row) => row.samples);
    expect(samples.map((sample) => 'per_s' in sample)).toEqual([false, true]);
    for (const { records = NaN } of samples)
      expect(records * 1024).toBeLessThanOrEqual(16 * 2 ** 20);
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
    const { ack_max_ms = 0, e2e_max_ms = 0 } = (await running).rows[0]?.samples[0] ?? {};
    expect(Math.min(ack_max_ms, e2e_max_ms)).toBeGreaterThan(6_000);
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
    const { rows, conditions } = await runBench(
      `${at} ${briefly} --workload keyed --acks all --kafka ${other.address} --kafka-user root`,
      { KAFKA_PASSWORD: password },
    );
    for (const name of ['Highwater', 'Other Highwater'])
      expect(conditions[name]).toContain('Kafka client');
    expect(rows.map(({ scenario }) => scenario.cluster)).toEqual(['Highwater', 'Other Highwater']);
    expect(JSON.stringify(conditions)).not.toContain(password);
    const left = await other.root.admin.listTopics();
    expect(left.filter(({ isInternal }) => !isInternal)).toMatchObject([{ name: 'orders' }]);
  });

  it('reports how many records arrived without acknowledgements', async () => {
    const { rows } = await runBench(`${at} ${briefly} --workload bulk --acks none`);
    expect(rows[0]?.summary['per_s']?.median).toBeGreaterThan(0);
    expect(Object.keys(rows[0]?.summary ?? {})).toEqual(
      expect.arrayContaining(['lost', 'e2e_p50_ms']),
    );
    expect(rows[0]?.summary).not.toHaveProperty('ack_p50_ms');
  });

  it('searches for a rate, and says so if none meets the limit', async () => {
    const { rows, conclusion } = await runBench(
      `${at} --warm-up 0 --acks all --find-max --p99 0ms`,
    );
    expect(rows[0]?.samples).toMatchObject([{ meets_limit: 0 }, { meets_limit: 0 }]);
    expect(conclusion).toEqual([expect.stringContaining('misses a p99 of 0 ms')]);
  });

  it.each(['--network zones', '--fault cut-off'])(
    'refuses %s, however it is named',
    async (line) => {
      const byOption = await startBench(`${at} ${line}`).ended;
      const byVariable = await startBench(line, { HIGHWATER_BROKERS: cluster.brokers.join() })
        .ended;
      for (const { code, err } of [byOption, byVariable])
        expect([code, err]).toEqual([
          2,
          expect.stringContaining('a cluster that the command starts'),
        ]);
      expect(await benchTopics()).toEqual([]);
    },
  );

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
    const [paused, killed] = rows.map(({ samples }) => samples[0]);
    // A third of the records fall due during the pause. A closed loop would time only one of them.
    expect(paused?.['ack_p90_ms']).toBeGreaterThan(500);
    expect(paused?.['ack_p99_ms']).toBeGreaterThan(900);
    expect(killed).toMatchObject({ lost: 0, records: 3_000 });
  });

  it('loses the records in flight at acks=leader in a cut-off, and none at the other levels', async () => {
    const { rows } = await runBench(
      '--quick --warm-up 0 --network regions --fault cut-off --flush os --rounds 2 --rate 1000',
    );
    const losses = rows.map(({ samples }) =>
      samples.reduce((sum, { lost = NaN }) => sum + lost, 0),
    );
    expect(losses[0]).toBeGreaterThan(0);
    expect(losses.slice(1)).toEqual([0, 0]);
  });

  it('is invalid, instead of reporting no loss, if the load ends before the cut-off', async () => {
    const { code, err } = await startBench(
      '--warm-up 0 --rounds 1 --fault cut-off --acks leader --flush os --duration 5s --max-disk 16MiB --record-bytes 500000',
    ).ended;
    expect([code, err]).toEqual([4, expect.stringContaining('disk limit before the fault')]);
  });

  it('leaves no process or file after Ctrl-C', async () => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    const bench = startBench(`--data ${root} ${endless}`);
    await expect.poll(() => bench.text.err, { timeout: 120_000 }).toContain('Measuring');
    bench.interrupt();
    expect((await bench.ended).code).toBe(130);
    expect([bench.hasProcesses(), await readdir(root)]).toEqual([false, []]);
  });
});
