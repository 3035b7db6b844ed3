/** Runs a real Prometheus against a cluster, with the rules and panels in deploy/. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/connect.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { readProjectFile } from '../../support/repository.ts';

const isInstalled = ['prometheus', 'promtool'].every(
  (program) => spawnSync(program, ['--version']).status === 0,
);
const patience = { timeout: 40_000, interval: 500 };

/** Returns a function that runs a query and resolves to the labels of its results. */
async function startPrometheus(targets: readonly string[]) {
  const cwd = mkdtempSync(join(tmpdir(), 'highwater-prometheus-'));
  const rules = readProjectFile('deploy/prometheus/alerts.yml');
  writeFileSync(join(cwd, 'shipped.yml'), rules);
  expect(
    spawnSync('promtool', ['check', 'rules', 'shipped.yml'], { cwd, encoding: 'utf8' }),
  ).toMatchObject({ status: 0, stderr: '' });
  writeFileSync(join(cwd, 'rules.yml'), rules.replaceAll('for: 5m', 'for: 2s'));
  const config = `
global: { scrape_interval: 1s, evaluation_interval: 1s }
rule_files: [rules.yml]
scrape_configs: [{ job_name: highwater, static_configs: [{ targets: ${JSON.stringify(targets)} }] }]`;
  writeFileSync(join(cwd, 'config.yml'), config);
  const [port = 0] = await freePorts(1);
  const args = [
    '--config.file=config.yml',
    '--storage.tsdb.path=data',
    `--web.listen-address=127.0.0.1:${port}`,
  ];
  const child = spawn('prometheus', args, { cwd, stdio: 'ignore' });
  const exited = once(child, 'exit');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await exited;
    rmSync(cwd, { recursive: true });
  });
  return async (query: string): Promise<unknown[]> => {
    const response = await fetch(
      `http://127.0.0.1:${port}/api/v1/query?query=${encodeURIComponent(query)}`,
    );
    const { data } = (await response.json()) as { data: { result: { metric: unknown }[] } };
    return data.result.map(({ metric }) => metric);
  };
}

it('Prometheus accepts the metrics, fills every panel and alerts on a stalled group', {
  timeout: 180_000,
}, async ({ skip }) => {
  if (!isInstalled)
    skip('prometheus and promtool are not on the PATH; run "apt-get install prometheus"');
  await using cluster = await startDevCluster({ nodes: 3 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders' });
  await client.producer().send({ topic: 'orders', value: 'pen', timestamp: Date.now() - 600_000 });
  await client.groups.reset('stalled', { topic: 'orders', to: 'earliest' });
  await client.groups.reset('current', { topic: 'orders', to: 'latest' });
  await client.admin.createQueue({ name: 'unattended', topics: ['orders'] });
  for (const address of cluster.httpAddresses) {
    const input = await (await fetch(`http://${address}/metrics`)).text();
    expect(spawnSync('promtool', ['check', 'metrics'], { input, encoding: 'utf8' })).toMatchObject({
      status: 0,
      stderr: '',
    });
  }

  const query = await startPrometheus(cluster.httpAddresses);
  await expect.poll(() => query('up == 1'), patience).toHaveLength(3);
  const firing = () =>
    query('ALERTS{alertname="HighwaterConsumerGroupLagging",alertstate="firing"}');
  await expect.poll(firing, patience).toMatchObject([{ group: 'stalled', topic: 'orders' }]);
  await expect
    .poll(() => query('ALERTS{alertname="HighwaterQueueStalled"}'), patience)
    .toMatchObject([{ queue: 'unattended' }]);
  for (const [, panel = ''] of readProjectFile('deploy/grafana/dashboard.json').matchAll(
    /"expr": "(.*)"/g,
  ))
    await expect.poll(() => query(panel), { ...patience, message: panel }).not.toEqual([]);
  await client.groups.reset('stalled', { topic: 'orders', to: 'latest' });
  await expect.poll(firing, patience).toEqual([]);
});
