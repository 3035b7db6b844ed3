import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { createNodeRuntime } from '../../../../broker/main/disk-runtime.ts';
import { startNode } from '../../../../broker/main/node.ts';
import { connect } from '../../../../client/connect.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { clusterDiagnoseCommand } from '../../../../tools/cli/commands/cluster-diagnose.ts';
import { clusterLogLevelCommand } from '../../../../tools/cli/commands/cluster-log-level.ts';
import { startConsole } from '../../../../tools/console/server/start-console.ts';
import { singleNodeConfig } from '../../../broker/main/single-node.ts';
import { runSimulated, runText } from '../../../client/support/run-command.ts';
import { type LogLine, recordingLogger } from '../../../proto/link/link-world.ts';
import { scratch } from '../../../proto/runtime/node/scratch.ts';
import { startCluster } from '../../../sim/scenarios/setup.ts';

let folder: string;
let archive: string;
beforeEach(async () => {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  folder = root;
  archive = join(root, 'archive.tar.gz');
});

/** Unpacks the archive with the system's tar, and returns its files by path. */
function unpack(): Record<string, string> {
  execFileSync('tar', ['-xzf', archive, '-C', folder]);
  const top = join(folder, readdirSync(folder).find((name) => name.startsWith('highwater-')) ?? '');
  const paths = readdirSync(top, { recursive: true, encoding: 'utf8' }).filter((path) =>
    path.includes('.'),
  );
  return Object.fromEntries(paths.map((path) => [path, readFileSync(join(top, path), 'utf8')]));
}

/** Nodes 1 and 2 are controllers, 3 has both roles, and 4 is a broker. */
async function simulatedCluster() {
  const { world, cluster, client } = await startCluster(
    ['controller', 'controller', 'broker,controller', 'broker'],
    1_000,
  );
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 25_000);
  await run(client.admin.createTopic({ name: 'orders', config: { 'retention.ms': 7_654_321 } }));
  await world.time.advance(1_000);
  let commands = 0;
  const operator = {
    addresses: [...cluster.addresses],
    clientRuntime: () => cluster.clientRuntime(`operator-${commands++}`),
    run,
  };
  return {
    world,
    cluster,
    logLevel: (line: string) => runSimulated(operator, clusterLogLevelCommand, line),
    async diagnose() {
      const { code } = await runSimulated(
        operator,
        clusterDiagnoseCommand,
        `-o ${archive} --collect-timeout 5s`,
      );
      const files = unpack();
      const { missing } = JSON.parse(files['summary.json'] ?? '') as { missing: object };
      return { code, files, missing: Object.keys(missing).sort() };
    },
  };
}

/** A real node with TLS, in which every secret and record contains "planted". */
async function nodeWithSecrets() {
  const pem = (name: string) =>
    join(import.meta.dirname, '../../../proto/link/node/certificates', name);
  writeFileSync(
    join(folder, 'planted-tokens'),
    'planted-admin root admin\nplanted-guest guest none',
  );
  const config = singleNodeConfig(join(folder, 'data'), {
    'tls-cert': pem('node.pem'),
    'tls-key': pem('node.key'),
    'tokens-file': join(folder, 'planted-tokens'),
    'super-user': 'boss',
    'super-user-password': 'planted-super-password',
    'oidc-issuer': 'https://me:planted@login.example.org',
    'oidc-audience': 'highwater',
    'oidc-jwks-url': 'http://127.0.0.1:1/keys?key=planted',
    'remote-storage': 's3://bucket?region=test&endpoint=http://127.0.0.1:1',
  });
  const audit: LogLine[] = [];
  const keys = { AWS_ACCESS_KEY_ID: 'planted-id', AWS_SECRET_ACCESS_KEY: 'planted-key' };
  const runtime = { ...createNodeRuntime(config, keys), auditLogger: recordingLogger(audit) };
  const node = await startNode(config, runtime, new AbortController().signal, startConsole);
  onTestFinished(() => node.kill());
  const brokers = [node.addresses.grpc];
  await using client = await connect({
    brokers,
    tls: { ca: readFileSync(pem('authority.pem')) },
    token: 'planted-admin',
  });
  await client.admin.users.set('shop', { password: 'planted-user-password' });
  await client.admin.acls.alter({
    add: [
      {
        principal: 'User:guest',
        host: '*',
        permission: 'allow',
        operation: 'describe',
        resourceType: 'cluster',
        resourceName: 'kafka-cluster',
        patternType: 'literal',
      },
    ],
  });
  await client.admin.createTopic({ name: 'orders' });
  await client.producer().send({ topic: 'orders', key: 'planted', value: 'planted' });
  return {
    audit,
    privateKeyLine: readFileSync(pem('node.key'), 'utf8').split('\n')[1] ?? '',
    runAs: (user: string, command = clusterDiagnoseCommand, args = ['-o', archive]) =>
      runText(
        brokers,
        command,
        ...args,
        '--tls-ca',
        pem('authority.pem'),
        '--token',
        `planted-${user}`,
      ),
  };
}

describe('cluster diagnose', () => {
  it('archives every node of a healthy cluster, including controller-only ones', async () => {
    const { code, files, missing } = await (await simulatedCluster()).diagnose();
    expect([code, missing]).toEqual([0, []]);
    expect(files['health.json']).toContain('"healthy"');
    expect(files['topics.json']).toContain('7654321');
    for (const id of [1, 2, 3, 4]) {
      expect(files[`nodes/${id}/settings.json`]).toContain(`"node-id": "${id}"`);
      expect(files[`nodes/${id}/metrics.txt`]).toContain('highwater_ready 1');
    }
  });

  it('has the events and an isolated broker without a quorum, and names a dead and a frozen node', {
    tags: 'slow',
  }, async () => {
    const sim = await simulatedCluster();
    sim.cluster.node(1)?.kill();
    sim.cluster.node(2)?.pause();
    sim.world.network.cutBoth(nodeId(3), nodeId(4));
    await sim.world.time.advance(3_000);
    const { code, files, missing } = await sim.diagnose();
    expect([code, missing]).toEqual([4, ['nodes/1', 'nodes/2']]);
    expect(files['health.json']).toContain('"unknown"');
    expect(files['nodes/3/events.json']).toContain('topic-created');
    expect(files['nodes/4/metrics.txt']).toContain('quorum_reachable 0');
  });

  it('works through a broker that has restarted and cannot register', {
    tags: 'slow',
  }, async () => {
    const sim = await simulatedCluster();
    for (const id of [2, 3, 4]) sim.cluster.node(id)?.kill();
    sim.cluster.node(4)?.start();
    const { files, missing } = await sim.diagnose();
    expect(missing).toEqual(['health.json', 'nodes', 'nodes/2', 'nodes/3', 'topics.json']);
    expect(files['nodes/4/status.json']).toContain('"isReady": false');
    expect(files['nodes/1/events.json']).toContain('topic-created');
  });

  it('writes no secret or record, to a private file that it never overwrites', {
    tags: 'slow',
  }, async () => {
    const { runAs, privateKeyLine } = await nodeWithSecrets();
    expect(await runAs('stranger')).toMatchObject({ code: 1 });
    expect(await runAs('admin')).toMatchObject({ code: 0 });
    const text = Object.values(unpack()).join();
    for (const shown of ['login.example.org', 's3://bucket', 'topic="orders"'])
      expect(text).toContain(shown);
    for (const secret of ['planted', privateKeyLine]) expect(text).not.toContain(secret);
    expect(statSync(archive).mode & 0o077).toBe(0);
    expect((await runAs('admin')).err).toContain('already exists');
  });

  it('leaves out what the user may not see, and says so', { tags: 'slow' }, async () => {
    const { code, err } = await (await nodeWithSecrets()).runAs('guest');
    expect(code).toBe(4);
    expect(err).toMatch(/may not describe every topic.*settings.json.*PERMISSION_DENIED/s);
    expect(Object.values(unpack()).join()).not.toContain('orders');
  });
});

describe('cluster log-level', () => {
  it('changes some nodes or all, even without a quorum, and names those that it missed', {
    tags: 'slow',
  }, async () => {
    const { cluster, logLevel } = await simulatedCluster();
    const levelsAfter = async (line: string) =>
      (await logLevel(line)).out.match(/debug|info|warn/g);
    expect(await logLevel('debug --node 1,4')).toMatchObject({ code: 0 });
    expect((await logLevel('warn --node 1,9')).err).toContain('no node 9');
    expect(await logLevel('loud')).toMatchObject({ code: 2 });
    expect(await levelsAfter('')).toEqual(['debug', 'info', 'info', 'debug']);
    for (const id of [2, 3]) cluster.node(id)?.kill();
    const { code, err } = await logLevel('reset');
    expect(code).toBe(1);
    expect(err).toMatch(/could not reach node 2.*could not reach node 3/s);
    expect(await levelsAfter('--node 1,4')).toEqual(['info', 'info']);
  });

  it('is authorized and audited, and shows in the settings', { tags: 'slow' }, async () => {
    const { runAs, audit } = await nodeWithSecrets();
    expect((await runAs('guest', clusterLogLevelCommand, ['error'])).err).toContain(
      'PERMISSION_DENIED',
    );
    await runAs('admin', clusterLogLevelCommand, ['error']);
    expect(audit.slice(-2)).toMatchObject([
      { event: 'log-level-changed', fields: { from: 'silent', to: 'error' } },
      { event: 'audit-change', fields: { principal: 'root', action: 'setLogLevel' } },
    ]);
    await runAs('admin');
    expect(unpack()['nodes/1/settings.json']).toContain('"log-level": "error"');
  });
});
