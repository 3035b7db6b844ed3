import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { createNodeConfig } from '../../../../broker/config/node-settings.ts';
import { isLoopbackHost, metricsAccessCheck } from '../../../../broker/listeners/http/access.ts';
import { createNodeRuntime } from '../../../../broker/main/disk-runtime.ts';
import { startNode } from '../../../../broker/main/node.ts';
import { AccessControl } from '../../../../broker/security/access-control.ts';
import { AuditLog } from '../../../../broker/security/audit-log.ts';
import { tokenAuthenticator } from '../../../../broker/security/token-authenticator.ts';
import { emptyImage } from '../../../../proto/metadata/image.ts';
import { revision } from '../../../../proto/model/offset.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { startConsole } from '../../../../tools/console/server/start-console.ts';
import { singleNodeConfig, startSingleNode } from '../../main/single-node.ts';

describe('isLoopbackHost', () => {
  it('recognizes only loopback names and addresses as a loopback Host', () => {
    for (const host of ['localhost:9094', '127.0.0.1:1', '[::1]:80', '127.1.2.3', '127.1:80'])
      expect(isLoopbackHost(host), host).toBe(true);
    for (const host of [undefined, 'evil.test', '127.0.0.1.evil.test:9094', '10.0.0.1', '[::2]'])
      expect(isLoopbackHost(host), host).toBe(false);
  });
});

describe('metricsAccessCheck', () => {
  it('hides the queues that a caller may not describe', async () => {
    const tokens = tokenAuthenticator(
      's3cret prometheus consume:topic:jobs,consume:group:mine',
      false,
    );
    const access = new AccessControl(
      tokens,
      () => ({ ...emptyImage, revision: revision(1) }),
      new AuditLog(silentLogger, nodeClock),
    );
    const check = metricsAccessCheck(createNodeConfig({ 'tokens-file': 'tokens' }), access);
    const headers = { authorization: 'Bearer s3cret' };
    const view = await check({ headers, connection: '127.0.0.1:1', certificateSubject: undefined });
    expect(view.isVisible({ topic: 'jobs', queue: 'mine' })).toBe(true);
    expect(view.isVisible({ topic: 'jobs', queue: 'theirs' })).toBe(false);
  });
});

describe('HTTP access control of a node', () => {
  it('requires a token for /metrics but not for /healthz when tokens are configured', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'highwater-http-access-'));
    await writeFile(join(folder, 'tokens'), 's3cret prometheus read\n');
    const node = await startSingleNode(join(folder, 'data'), {
      'tokens-file': join(folder, 'tokens'),
    });
    const status = async (path: string, headers = {}) =>
      (await fetch(`http://${node.addresses.http}${path}`, { method: 'HEAD', headers })).status;
    const statuses = [
      await status('/metrics'),
      await status('/metrics', { authorization: 'Bearer guessed' }),
      await status('/metrics', { authorization: 'Bearer s3cret' }),
      await status('/healthz'),
    ];
    await node.kill();
    await rm(folder, { recursive: true });
    expect(statuses).toEqual([401, 401, 200, 200]);
  });

  it('rejects a foreign Host header for /metrics on loopback without tokens', async () => {
    const data = await mkdtemp(join(tmpdir(), 'highwater-http-access-'));
    const node = await startSingleNode(data);
    const url = `http://${node.addresses.http}/metrics`;
    const statuses = await Promise.all(
      ['evil.test:9094', 'localhost'].map((host) => statusForHost(host, url)),
    );
    await node.kill();
    await rm(data, { recursive: true });
    expect(statuses).toEqual([403, 200]);
  });

  it('rejects a foreign Host header for a console without tokens in a container', async () => {
    const data = await mkdtemp(join(tmpdir(), 'highwater-http-access-'));
    const settings = singleNodeConfig(data, {
      ...{ 'http-listen': '0.0.0.0:0', 'advertised-listen': 'node-1:9092' },
      ...{ 'insecure-listen': 'true', console: 'on' },
    });
    const runtime = createNodeRuntime(settings);
    const server = runtime.createHttpServer();
    // Simulates a container port that is published on the host's loopback interface.
    const published = { ...server, listen: () => server.listen('127.0.0.1', 0) };
    const contained = { ...runtime, createHttpServer: () => published };
    const node = await startNode(settings, contained, new AbortController().signal, startConsole);
    const url = `http://${node.addresses.http.replace('0.0.0.0', '127.0.0.1')}/api/controls`;
    const hosts = ['evil.test:9094', 'localhost:9095', 'node-1:9094', '10.0.0.1:9094', '[fd00::1]'];
    const statuses = await Promise.all(hosts.map((host) => statusForHost(host, url)));
    await node.kill();
    await rm(data, { recursive: true });
    expect(statuses).toEqual([403, 200, 200, 200, 200]);
  });

  it('offers no lessons outside highwater dev', async () => {
    const data = await mkdtemp(join(tmpdir(), 'highwater-http-access-'));
    const settings = singleNodeConfig(data, {});
    const node = await startNode(
      settings,
      createNodeRuntime(settings),
      new AbortController().signal,
      startConsole,
    );
    const { status } = await fetch(`http://${node.addresses.http}/api/lessons/start?lesson=isr`, {
      method: 'POST',
      headers: { 'x-highwater-control': '1' },
    });
    await node.kill();
    await rm(data, { recursive: true });
    expect(status).toBe(405);
  });
});

function statusForHost(host: string, url: string): Promise<number | undefined> {
  return new Promise((resolve) => {
    get(url, { headers: { host } }, (response) => resolve(response.resume().statusCode));
  });
}
