/**
 * Packs the package, installs it into an empty project and uses it from there. Installing needs the
 * package registry.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { treeBytes } from '../../../bench/harness/tree-bytes.ts';
import { installInto, runIn } from '../../support/projects.ts';

const root = fileURLToPath(new URL('../../../', import.meta.url));
const folder = mkdtempSync(join(tmpdir(), 'highwater-package-'));
/** Has no node_modules above it, so that a bundle must stand alone. */
const deployed = mkdtempSync(join(tmpdir(), 'highwater-bundle-'));
/** A project that depends only on the client package. */
const service = mkdtempSync(join(tmpdir(), 'highwater-service-'));
let dev: ChildProcess | undefined;
let brokers: string;

/** Writes and reads a typed record. Arguments: the brokers, a new topic and the compression. */
const roundTrip = `(async ([brokers, name, compression]) => {
  const hw = await connect({ brokers: brokers.split(',') });
  const topic = defineTopic({ name, value: codecs.json() });
  await hw.admin.createTopic({ name, partitions: 1 });
  await hw.producer({ compression }).send({ topic, value: { items: Array(500).fill('pen') } });
  for await (const { value } of hw.reader({ topic, to: 'latest' })) console.log(value.items.length);
  await hw.close();
})(process.argv.slice(2));`;
const programs = {
  'service.mjs': `import { codecs, connect, defineTopic } from 'highwater'; ${roundTrip}`,
  'service.cjs': `const { codecs, connect, defineTopic } = require('highwater'); ${roundTrip}`,
};
const typeCheckOptions = [
  ...'--noEmit --strict --module node16 --types node --typeRoots'.split(' '),
  join(root, 'node_modules/@types'),
];
const fakeTimersTest = `test('fake timers are refused', async () => {
  jest.useFakeTimers();
  await expect(hw.admin.listTopics()).rejects.toThrow('useRealTimers');
  jest.useRealTimers();
});`;

beforeAll(async () => {
  const full = await pack(['pack'], folder);
  const client = await pack(['run', '--silent', 'pack:client', '--'], service);
  await install(folder, 'highwater', [full, client]);
  await install(service, 'highwater-client', [client]);
  brokers = await startDev();
}, 240_000);

afterAll(async () => {
  if (dev !== undefined && dev.exitCode === null) {
    const ended = new Promise((resolve) => dev?.once('exit', resolve));
    // Signal the process group, because npx does not forward signals.
    if (dev.pid !== undefined) process.kill(-dev.pid, 'SIGTERM');
    await ended;
  }
  for (const path of [folder, service, deployed]) rmSync(path, { recursive: true, force: true });
});

describe.each([
  ['highwater', folder],
  ['highwater-client', service],
])('the client in %s', (name, project) => {
  it.each(Object.keys(programs))('writes and reads from %s', async (program) => {
    const result = await run(
      process.execPath,
      [program, brokers, `${name}-${program}`, 'lz4'],
      project,
    );
    expect(result).toEqual({ code: 0, out: '500\n', err: '' });
  });

  it('gives import and require the same classes', async () => {
    const program = `import('highwater').then((hw) => console.log(hw.HighwaterError === require('highwater').HighwaterError))`;
    expect((await run(process.execPath, ['-e', importing(name, program)], project)).out).toBe(
      'true\n',
    );
  });

  it.each([
    ['service.mjs', 'on its own', 'gzip', deployed],
    ['service.cjs', 'beside the native packages', 'snappy', project],
  ])('runs an esbuild bundle of %s %s', async (program, _, compression, target) => {
    const bundle = join(target, 'bundle.cjs');
    const args = [
      program,
      '--bundle',
      '--platform=node',
      `--outfile=${bundle}`,
      '--log-level=warning',
    ];
    expect(await run(join(root, 'node_modules/.bin/esbuild'), args, project)).toMatchObject({
      code: 0,
      err: '',
    });
    const result = await run(
      process.execPath,
      [bundle, brokers, `${name}-${compression}`, compression],
      target,
    );
    expect(result).toEqual({ code: 0, out: '500\n', err: '' });
  });

  it('runs the client and a test cluster under Jest with no configuration', async () => {
    const example = readFileSync(join(root, 'docs/examples/failover.jest.test.cjs'), 'utf8');
    writeFileSync(join(folder, 'shop.test.js'), importing(name, example) + fakeTimersTest);
    const { code, err } = await run(join(root, 'node_modules/.bin/jest'), ['shop.test.js']);
    expect(err).toContain('2 passed');
    expect(err).not.toContain('did not exit');
    expect(code, err).toBe(0);
  });
});

describe('both packages in one project', () => {
  it('share definitions, sessions and errors, also those of a test cluster', async () => {
    const program = `import * as full from 'highwater';
    import * as client from 'highwater-client';
    import { startCluster } from 'highwater/testing';
    console.log(Object.keys(full).filter((name) => typeof full[name] === 'function' && full[name] !== client[name]));
    console.log(await startCluster({ nodez: 1 }).catch((error) => error instanceof client.HighwaterError));
    const cluster = await startCluster({ nodes: 1 });
    const hw = await client.connect({ brokers: cluster.brokers });
    const topic = full.defineTopic({ name: 'shared', value: full.codecs.json() });
    await hw.admin.createTopic({ name: topic.name, partitions: 1 });
    const session = new full.Session();
    const producer = hw.producer({ compression: 'zstd', session });
    for (const item of ['pen', 'ink']) await producer.send({ topic, value: Array(500).fill(item) });
    for await (const { value } of hw.reader({ topic, session, to: 'latest' })) console.log(value[499]);
    await hw.close();
    await cluster.close();`;
    expect(await run(process.execPath, ['--input-type=module', '-e', program])).toEqual({
      code: 0,
      out: '[]\ntrue\npen\nink\n',
      err: '',
    });
  });

  it('share their types', async () => {
    const program = `import * as full from 'highwater';
    import * as client from 'highwater-client';
    export const same: [typeof full, typeof client] = [client, full];
    const topic = full.defineTopic({ name: 'orders', value: client.codecs.json<{ count: number }>() });
    export async function bill(hw: client.Client, handle: (order: full.RecordOf<typeof topic>) => void) {
      await hw.consumer({ group: 'billing', topics: [topic] }).run(handle);
      for await (const { value } of hw.reader({ topic })) value.count.toFixed();
      await hw.producer().send({ topic, value: { count: 2 } });
    }
    // Fails if the value's type is any.
    export const isTyped: 0 extends 1 & client.RecordOf<typeof topic>['value'] ? never : true = true;`;
    writeFileSync(join(folder, 'mixed.mts'), program);
    const args = ['mixed.mts', ...typeCheckOptions];
    expect(await run(join(root, 'node_modules/.bin/tsc'), args)).toMatchObject({
      out: '',
      code: 0,
    });
  });

  it.each(['highwater-client', 'highwater/dist/highwater-client'])(
    'carry the licences of the bundled code in %s',
    (path) => {
      const licences = readFileSync(
        join(folder, 'node_modules', path, 'THIRD-PARTY-LICENSES'),
        'utf8',
      );
      expect(licences).toMatch(/^# @grpc\/grpc-js .*^# croner /ms);
    },
  );
});

describe('the client package', () => {
  it('installs under 20 MB, without the broker or an install script', () => {
    expect(readFileSync(join(service, 'package-lock.json'), 'utf8')).not.toMatch(
      /hasInstallScript|node_modules\/(lmdb|pino)/,
    );
    expect(treeBytes(join(service, 'node_modules'))).toBeLessThan(20e6);
  });

  it('has types for ES modules and CommonJS', async () => {
    const program = `import { connect } from 'highwater-client';
    void connect({ brokers: [], connectTimeoutMs: '5s' }).then((hw) =>
      hw.producer().send({ topic: 'jobs', delay: 5 }));`;
    const files = ['typed.mts', 'typed.cts'];
    for (const file of files) writeFileSync(join(service, file), program);
    const args = [...files, ...typeCheckOptions];
    const { out } = await run(join(root, 'node_modules/.bin/tsc'), args, service);
    // The unknown option is the only error, in each file.
    expect(out.match(/^.*error TS.*$/gm)).toEqual(
      files.map(() => expect.stringMatching(/^typed\.[cm]ts\(3,/) as string),
    );
    expect(out).toContain("'delay' does not exist");
  });

  it('ignores missing libraries in only two internal declarations, where their types become any', () => {
    const types = join(service, 'node_modules/highwater-client/types');
    const ignoring = readdirSync(types, { recursive: true, encoding: 'utf8' }).filter(
      (path) => path.endsWith('.ts') && readFileSync(join(types, path), 'utf8').includes('// @ts-'),
    );
    expect(ignoring.map((path) => `types/${path}`).toSorted()).toEqual([
      'types/proto/protobuf/codec-runtime.d.ts',
      'types/proto/rpc/grpc/connector.d.ts',
    ]);
  });

  it('has types that blame groupId, and not the topics beside it', async () => {
    const program = `import { type Client, codecs, defineTopic } from 'highwater-client';
    const topics = [defineTopic({ name: 'orders', value: codecs.string() })];
    export const join = (hw: Client) => hw.consumer({ groupId: 'billing', topics });`;
    writeFileSync(join(service, 'group.mts'), program);
    const args = ['group.mts', ...typeCheckOptions];
    const { out } = await run(join(root, 'node_modules/.bin/tsc'), args, service);
    expect(out).toMatch(/'groupId' does not exist .* Did you mean to write 'group'\?/);
  });
});

describe('the installed package', () => {
  it('starts a cluster with `npx highwater dev`, produces and consumes', async () => {
    const at = ['--brokers', brokers];
    const created = await npx(['topic', 'create', 'orders', '--partitions', '3', ...at]);
    expect(created.code, created.err).toBe(0);
    const produced = await npx(['produce', 'orders', '--json', ...at], 'hello\nworld\n');
    expect(JSON.parse(produced.out)).toEqual({ topic: 'orders', written: 2, degraded: 0 });
    const consumed = await npx(['consume', 'orders', ...at]);
    expect(consumed.out.trimEnd().split('\n').sort()).toEqual(['hello', 'world']);
    expect(consumed.code).toBe(0);
  });

  it('benchmarks a cluster of its own without /proc, and leaves only the report', async () => {
    const empty = mkdtempSync(join(deployed, 'bench-'));
    const program = join(folder, 'node_modules/highwater/dist/tools/cli/highwater.cjs');
    const bench = `TMPDIR=$PWD '${process.execPath}' '${program}' bench --own-cluster --quick --acks all --report r.html`;
    const hideProc = ['--user', '--map-root-user', '--mount', 'sh', '-c'];
    // Only Linux has /proc, and not every container may hide it.
    const canHide = (await run('unshare', [...hideProc, 'mount -t tmpfs none /proc'])).code === 0;
    const { code, out, err } = await (canHide
      ? run('unshare', [...hideProc, `mount -t tmpfs none /proc && ${bench}`], empty)
      : run('sh', ['-c', bench], empty));
    expect(code, err).toBe(0);
    expect(out).toMatch(/^remote-replica, acks=all +[\d,.]+ /m);
    expect(readdirSync(empty)).toEqual(['r.html']);
  });

  it('can be required from CommonJS', async () => {
    const program = `const { connect, HighwaterError } = require('highwater');
    const { startCluster } = require('highwater/testing');
    console.log(typeof connect, typeof HighwaterError, typeof startCluster);`;
    const { out, code } = await run(process.execPath, ['-e', program]);
    expect(out.trim()).toBe('function function function');
    expect(code).toBe(0);
  });

  it.each(['index.html', 'app.js', 'app.css', 'icon.svg', 'lab.html'])(
    'includes the web console file %s',
    (name) => {
      const installed = join(folder, 'node_modules/highwater/dist/tools/console/web', name);
      expect(existsSync(installed)).toBe(true);
    },
  );

  it('has no broken relative links in its documentation', () => {
    const installed = join(folder, 'node_modules/highwater');
    const linked = readdirSync(installed, { recursive: true, encoding: 'utf8' })
      .filter((path) => path.endsWith('.md') && !path.startsWith('node_modules'))
      .flatMap((path) => {
        const links = readFileSync(join(installed, path), 'utf8').match(
          /(?<=\]\()(?!https?:)[^)#]+/g,
        );
        return (links ?? []).map((link) => join(path, '..', link));
      });
    expect(linked).toContain('docs/operations/replace-a-disk.md');
    expect(linked.filter((path) => !existsSync(join(installed, path)))).toEqual([]);
  });

  it('exports the .proto files', async () => {
    const resolved = `console.log(require.resolve('highwater/proto/highwater/v1/produce.proto'))`;
    expect((await run(process.execPath, ['-e', resolved])).code).toBe(0);
  });

  it.each(['nodenext', 'bundler'])(
    'type-checks the examples with module resolution %s',
    async (moduleResolution) => {
      cpSync(join(root, 'docs/examples'), join(folder, 'examples'), {
        recursive: true,
        filter: (path) => !/tsconfig\.json$|vitest|integrations$|testing$/.test(path),
      });
      const compilerOptions = {
        target: 'esnext',
        lib: ['esnext'],
        module: moduleResolution === 'nodenext' ? 'nodenext' : 'esnext',
        moduleResolution,
        strict: true,
        noEmit: true,
        exactOptionalPropertyTypes: true,
        noUncheckedIndexedAccess: true,
        allowImportingTsExtensions: true,
        types: ['node'],
        typeRoots: [join(root, 'node_modules/@types')],
        paths: {
          kafkajs: [join(root, 'node_modules/kafkajs/types/index.d.ts')],
          zod: [join(root, 'node_modules/zod/index.d.ts')],
        },
      };
      const config = { compilerOptions, include: ['examples'] };
      writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(config));
      writeFileSync(join(folder, 'examples/package.json'), '{ "type": "module" }\n');
      const { out, code } = await run(join(root, 'node_modules/.bin/tsc'), ['-p', '.']);
      expect(out).toBe('');
      expect(code).toBe(0);
    },
  );

  it('has the types of the client without the client package', async () => {
    rmSync(join(folder, 'node_modules/highwater-client'), { recursive: true });
    const program = `import { connect } from 'highwater';
    export const isTyped: 0 extends 1 & typeof connect ? never : true = true;`;
    writeFileSync(join(folder, 'alone.cts'), program);
    const args = ['alone.cts', '--ignoreConfig', ...typeCheckOptions];
    expect(await run(join(root, 'node_modules/.bin/tsc'), args)).toMatchObject({
      out: '',
      code: 0,
    });
  });

  it('loads the client without the server code or its dependencies', async () => {
    const installed = join(folder, 'node_modules');
    for (const name of ['lmdb', 'pino', 'highwater/dist/broker', 'highwater/dist/controller'])
      rmSync(join(installed, name), { recursive: true });
    const program = `import { connect } from 'highwater';
    await connect({ brokers: ['127.0.0.1:1'], connectTimeoutMs: 50 }).catch((e) => console.log(e.code));`;
    const { out, err } = await run(process.execPath, ['--input-type=module', '-e', program]);
    expect(err).toBe('');
    expect(out.trim()).toBe('CONNECTION_LOST');
  });
});

/** Returns the path of the tarball. */
async function pack(command: readonly string[], destination: string): Promise<string> {
  const packed = await run(
    'npm',
    [...command, '--silent', '--pack-destination', destination],
    root,
  );
  expect(packed.code, packed.out + packed.err).toBe(0);
  return join(destination, readdirSync(destination).find((name) => name.endsWith('.tgz')) ?? '');
}

/** Creates a project whose programs import the client from `name`. */
async function install(project: string, name: string, archives: readonly string[]): Promise<void> {
  await installInto(project, archives);
  for (const [file, text] of Object.entries(programs))
    writeFileSync(join(project, file), importing(name, text));
}

function importing(name: string, program: string): string {
  return program.replaceAll(/'highwater(-client)?'/g, `'${name}'`);
}

/** Starts a development cluster and resolves to its brokers. */
function startDev(): Promise<string> {
  const child = spawn('npx', ['--no', 'highwater', 'dev', '--json'], {
    cwd: folder,
    detached: true,
  });
  dev = child;
  return new Promise((resolve, reject) => {
    child.once('exit', (code) => reject(new Error(`dev ended with ${code}`)));
    createInterface({ input: child.stdout }).on('line', (line) => {
      const status = JSON.parse(line) as { readonly brokers: readonly string[] };
      resolve(status.brokers.join(','));
    });
  });
}

function npx(args: readonly string[], input = ''): ReturnType<typeof run> {
  return run('npx', ['--no', 'highwater', ...args], folder, input);
}

function run(program: string, args: readonly string[], cwd = folder, input = '') {
  return runIn(cwd, program, args, input);
}
