/**
 * Packs `highwater-testing`, installs it into empty projects and uses it from there. Installing needs
 * the package registry.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { treeBytes } from '../../../bench/harness/tree-bytes.ts';
import { connect } from '../../../client/index.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { installInto, packInto, runIn } from '../../support/projects.ts';
import { readProjectFile } from '../../support/repository.ts';

const root = mkdtempSync(join(tmpdir(), 'highwater-testing-'));
const examples = packagePath('docs/examples/testing');
/** Has the guide's examples. */
const project = join(root, 'project');
/** Has only the package. */
const empty = join(root, 'empty');
/** Has the package and kafkajs, without optional dependencies. */
const bare = join(root, 'bare');
const node = process.execPath;
const runModule = (program: string, ...flags: string[]) =>
  runIn(project, node, [
    ...flags,
    '--input-type=module',
    '-e',
    `import { startCluster } from 'highwater-testing';${program}`,
  ]);

beforeAll(async () => {
  const [testing = '', client = ''] = await packInto(root, [
    'dist/highwater-testing',
    'dist/highwater-client',
  ]);
  cpSync(examples, project, { recursive: true });
  await installInto(project, [testing, client]);
  await installInto(empty, [testing]);
  await installInto(bare, ['--omit=optional', testing, 'kafkajs@2.2.4']);
  cpSync(join(examples, 'first.mjs'), join(bare, 'first.mjs'));
}, 300_000);

afterAll(() => rmSync(root, { recursive: true, force: true }));

describe('the installed package', () => {
  it('is under 20 MB, and has no install script', () => {
    expect(treeBytes(join(empty, 'node_modules'))).toBeLessThan(20e6);
    expect(readFileSync(join(empty, 'package-lock.json'), 'utf8')).not.toContain(
      'hasInstallScript',
    );
  });

  it('runs without optional dependencies, addons, commands, writable files or anything outside its project', async () => {
    const limits = ['--no-addons', '--permission', '--allow-net', `--allow-fs-read=${bare}`];
    expect(await runIn(bare, node, [...limits, 'first.mjs'])).toMatchObject({
      code: 0,
      out: 'ann book\n',
    });
  });

  it('has types for ES modules and CommonJS, in which an unknown name is an error', async () => {
    const program = `import { type Cluster, startCluster } from 'highwater-testing';
    declare const cluster: Cluster;
    void startCluster({ topics: [{ name: 'a', config: { 'retention.ms': '1d' } }] });
    void startCluster({ wrongOption: 1 });
    void startCluster({ settings: { wrongSetting: 1 } });
    void startCluster({ topicDefaults: { wrongDefault: 1 } });
    cluster.faults.hold({ request: 'wrongRequest' });
    cluster.faults.fail({ request: 'Produce', error: 'wrongError' });`;
    const files = ['typed.mts', 'typed.cts'];
    for (const file of files) writeFileSync(join(empty, file), program);
    const flags = [
      '--noEmit',
      '--strict',
      '--module',
      'nodenext',
      '--types',
      'node',
      '--typeRoots',
      packagePath('node_modules/@types'),
    ];
    const { out } = await runIn(empty, packagePath('node_modules/.bin/tsc'), [...files, ...flags]);
    const names = program.match(/wrong\w+/g) ?? [];
    expect(out.match(/^.*error TS.*$/gm)).toEqual(
      files.flatMap(() => names.map((name) => expect.stringContaining(name) as string)),
    );
  });

  it("answers gRPC's health checks, whose library it loads on demand", async () => {
    const { out, err } = await runModule(`import { connect } from 'node:http2';
      await using cluster = await startCluster({ nodes: 1 });
      const session = connect('http://' + cluster.brokers[0]);
      const headers = { ':method': 'POST', ':path': '/grpc.health.v1.Health/Check', 'content-type': 'application/grpc' };
      console.log(Buffer.concat(await session.request(headers).end(Buffer.alloc(5)).toArray()).toString('hex'));
      session.close();`);
    expect({ out, err }).toEqual({ out: '00000000020801\n', err: '' });
  });
});

describe("the guide's examples", () => {
  it('pass under Vitest, Jest and node:test', async () => {
    const { code, out, err } = await runIn(project, 'npm', ['test']);
    expect(code, out + err).toBe(0);
    expect(out + err).toMatch(/ann book.*Tests {2}5 passed.*pass 3\b.*Tests: +2 passed/s);
    expect(out + err).not.toMatch(/did not exit|HighwaterTestingWarning/);
  });

  it('type-check', async () => {
    expect(await runIn(project, packagePath('node_modules/.bin/tsc'), ['-p', '.'])).toMatchObject({
      code: 0,
      out: '',
    });
  });

  it('contain all the code that the guide shows', () => {
    const squeeze = (text: string) => text.replace(/^ +/gm, '');
    const code = readdirSync(examples).map((file) =>
      squeeze(readFileSync(join(examples, file), 'utf8')),
    );
    const blocks = Array.from(
      readProjectFile('docs/client/test.md').matchAll(/```[jt]s\n(.*?)```/gs),
      ([, block = '']) => squeeze(block),
    );
    expect(blocks.length).toBeGreaterThan(5);
    expect(blocks.filter((block) => !code.some((file) => file.includes(block)))).toEqual([]);
  });
});

describe('many clusters', () => {
  it('leave no handle, and the heap levels off, after 200 in one process', async () => {
    const { code, out, err } = await runModule(
      `import { Kafka } from 'kafkajs';
      import { setImmediate } from 'node:timers/promises';
      const megabytes = [];
      for (let count = 1; count <= 200; count++) {
        const cluster = await startCluster({ nodes: count % 10 === 5 ? 3 : 1, topics: [{ name: 'a', records: ['x'] }] });
        const producer = new Kafka({ brokers: cluster.brokers, logLevel: 0 }).producer();
        await producer.connect();
        await producer.send({ topic: 'a', messages: [{ value: 'y' }] });
        await producer.disconnect();
        await cluster.coordinatorOf('group');
        await cluster.close();
        if (count % 100 > 0) continue;
        for (let round = 0; round < 3; round++) await setImmediate(gc());
        const { heapUsed, arrayBuffers } = process.memoryUsage();
        megabytes.push((heapUsed + arrayBuffers) / 1e6);
      }
      const sockets = process.report.getReport().libuv.filter(({ type }) => type === 'tcp');
      process.on('beforeExit', () => console.log(JSON.stringify({ growth: megabytes[1] - megabytes[0], sockets })));`,
      '--expose-gc',
      '--no-warnings',
    );
    expect(code, err).toBe(0);
    const { growth, sockets } = JSON.parse(out) as { growth: number; sockets: unknown[] };
    expect(sockets).toEqual([]);
    // A cluster that stayed reachable would keep several megabytes.
    expect(growth).toBeLessThan(5);
  });

  it('run in eight test files side by side, without a clash of ports', async () => {
    const folder = join(project, 'side-by-side');
    mkdirSync(folder);
    const files = Array.from({ length: 8 }, (_, index) => join(folder, `${index}.test.mjs`));
    const test = `import { test } from 'node:test';
      import { startCluster } from 'highwater-testing';
      for (let round = 0; round < 3; round++) test('restarts', async (t) => {
        await using cluster = await startCluster({ topics: [{ name: 'own', records: [import.meta.url] }] });
        await cluster.restart(1);
        t.assert.equal((await cluster.read('own', { timeoutMs: '1m' }))[0].value, import.meta.url);
      });`;
    for (const file of files) writeFileSync(file, test);
    const { code, out } = await runIn(folder, node, ['--test', '--test-concurrency=8', ...files]);
    expect([code, /pass (\d+)/.exec(out)?.[1]], out).toEqual([0, '24']);
  });
});

it('a cluster that is not closed says why the process lives on, and where it was started', async () => {
  writeFileSync(
    join(empty, 'leak.mjs'),
    "import { startCluster } from 'highwater-testing';\nawait startCluster({ nodes: 1 });",
  );
  const child = spawn(node, ['leak.mjs'], { cwd: empty });
  onTestFinished(() => void child.kill());
  const [text] = (await once(child.stderr.setEncoding('utf8'), 'data')) as [string];
  expect(text).toMatch(/keeps this process alive\. Call its close\(\).*\n +at .*leak\.mjs:2:/);
});

describe('the command', () => {
  const npx = (...args: string[]) =>
    runIn(empty, 'npx', ['--no', '--', 'highwater-testing', ...args]);

  it('prints the addresses of a cluster that is ready, and stops on SIGTERM', async () => {
    writeFileSync(join(empty, 'options.json'), JSON.stringify({ topics: ['bills'] }));
    const args = ['--nodes', '1', '--topic', 'orders:3', '--options', 'options.json', '--json'];
    const child = spawn(join(empty, 'node_modules/.bin/highwater-testing'), args, { cwd: empty });
    onTestFinished(() => void child.kill('SIGKILL'));
    const [line] = (await once(createInterface({ input: child.stdout }), 'line')) as [string];
    const client = await connect({ brokers: (JSON.parse(line) as { brokers: string[] }).brokers });
    expect(await client.admin.listTopics()).toMatchObject([
      { name: 'bills' },
      { name: 'orders', partitions: 3 },
    ]);
    await client.close();
    child.kill('SIGTERM');
    expect(await once(child, 'exit')).toEqual([0, null]);
  });

  it('runs another command with the addresses, and exits with its code', async () => {
    const program = 'console.log(process.env.KAFKA_BOOTSTRAP_SERVERS); process.exit(7)';
    expect(await npx('--nodes', '1', '--', node, '-e', program)).toEqual({
      code: 7,
      out: expect.stringMatching(/^127\.0\.0\.1:\d+\n$/) as string,
      err: '',
    });
  });

  it.each([
    [['--node', '1'], 'The options are --nodes, --port, '],
    [
      ['--topic', 'orders:many'],
      'the partitions of --topic orders: expected a whole number, not "many"',
    ],
    [['--nodes', '1', '--', 'no-such-program'], 'cannot run "no-such-program"'],
  ])('refuses %j', async (args, message) => {
    expect(await npx(...args)).toMatchObject({
      code: 2,
      err: expect.stringContaining(message) as string,
    });
  });
});
