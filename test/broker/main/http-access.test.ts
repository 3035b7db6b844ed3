/** Who is answered on the HTTP address of a node. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { createNodeMachine } from '../../../broker/main/machine.ts';
import { startNode } from '../../../broker/main/node.ts';
import { singleNodeConfig, startSingleNode } from './lone-node.ts';

it('where there are tokens the metrics, which name topics, ask for one; health does not', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'highwater-http-access-'));
  await writeFile(join(folder, 'tokens'), 's3cret prometheus read\n');
  const node = await startSingleNode(join(folder, 'data'), {
    'tokens-file': join(folder, 'tokens'),
  });
  const status = async (path: string, headers = {}) =>
    (await fetch(`http://${node.addresses.http}${path}`, { method: 'HEAD', headers })).status;
  const told = [
    await status('/metrics'),
    await status('/metrics', { authorization: 'Bearer guessed' }),
    await status('/metrics', { authorization: 'Bearer s3cret' }),
    await status('/healthz'),
  ];
  await node.kill();
  await rm(folder, { recursive: true });
  expect(told).toEqual([401, 401, 200, 200]);
});

it('metrics on loopback without tokens are not told under the name of another site', async () => {
  const data = await mkdtemp(join(tmpdir(), 'highwater-http-access-'));
  const node = await startSingleNode(data);
  const url = `http://${node.addresses.http}/metrics`;
  const told = await Promise.all(
    ['evil.test:9094', 'localhost'].map((host) => statusUnder(host, url)),
  );
  await node.kill();
  await rm(data, { recursive: true });
  expect(told).toEqual([403, 200]);
});

it('a dashboard without tokens in a container does not answer under the name of another site', async () => {
  const data = await mkdtemp(join(tmpdir(), 'highwater-http-access-'));
  const settings = singleNodeConfig(data, {
    ...{ 'http-listen': '0.0.0.0:0', 'advertised-listen': 'node-1:9092' },
    ...{ 'insecure-listen': 'true', dashboard: 'on' },
  });
  const machine = createNodeMachine(settings);
  const server = machine.createHttpServer();
  // As the port of a container that is published on the loopback of its host.
  const published = { ...server, listen: () => server.listen('127.0.0.1', 0) };
  const contained = { ...machine, createHttpServer: () => published };
  const node = await startNode(settings, contained, new AbortController().signal);
  const url = `http://${node.addresses.http.replace('0.0.0.0', '127.0.0.1')}/api/controls`;
  const hosts = ['evil.test:9094', 'localhost:9095', 'node-1:9094', '10.0.0.1:9094', '[fd00::1]'];
  const told = await Promise.all(hosts.map((host) => statusUnder(host, url)));
  await node.kill();
  await rm(data, { recursive: true });
  expect(told).toEqual([403, 200, 200, 200, 200]);
});

function statusUnder(host: string, url: string): Promise<number | undefined> {
  return new Promise((resolve) => {
    get(url, { headers: { host } }, (answer) => resolve(answer.resume().statusCode));
  });
}
