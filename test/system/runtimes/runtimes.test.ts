/** Installs the packed packages into an empty project, and uses them on Bun and Deno as the guide says. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, describe, expect, it, type TestContext } from 'vitest';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { installInto, packInto } from '../../support/projects.ts';
import { readProjectFile } from '../../support/repository.ts';
import { runtimeProgram, runtimeVersions } from '../../support/runtimes.ts';

const project = mkdtempSync(join(tmpdir(), 'highwater-runtimes-'));
const certificates = packagePath('test/proto/link/node/certificates');
const guide = readProjectFile('docs/client/bun-and-deno.md');
const settings = {
  'tls-cert': join(certificates, 'node.pem'),
  'tls-key': join(certificates, 'node.key'),
  'tls-ca': join(certificates, 'authority.pem'),
};
const serviceOutput = `wrong authority: refused
wrong server name: refused
wrong certificate: refused
gzip: 500
snappy: 500
lz4: 500
zstd: 500
bulk: true
transactions: book,chair
scheduled job: report on attempt 2
closed
`;
let installed: Promise<void> | undefined;

afterAll(() => rmSync(project, { recursive: true, force: true }));

describe.each([
  { name: 'bun', testApi: 'bun:test', passed: ' 1 pass' },
  { name: 'deno', testApi: 'Deno.test', passed: '1 passed' },
] as const)('$name', ({ name, testApi, passed }) => {
  const version = runtimeVersions[name].replace(/\.\d+$/, '');
  const row = new RegExp(
    `^\\| ${name} \\| ${version} \\| \`${name} (.*?) ?service.ts\` \\| \`${name} (.*)\``,
    'im',
  );
  const [, serviceArgs = '', testArgs = ''] = row.exec(guide) ?? [];
  const words = (text: string) => text.split(' ').filter(Boolean);

  async function setUp({ skip }: TestContext): Promise<string> {
    const program = runtimeProgram(name);
    const missing = `${name} is not installed; run "npm run install-optional -- ${name}"`;
    if (program === undefined && process.env['CI']) throw new Error(missing);
    if (program === undefined) return skip(missing);
    expect(guide).toMatch(row);
    installed ??= install();
    await installed;
    return program;
  }

  it('runs a service against brokers on Node, and exits', async (context) => {
    const program = await setUp(context);
    await using cluster = await startDevCluster({ settings });
    const args = [...words(serviceArgs), 'service.mjs', certificates, ...cluster.brokers];
    expect(await run(program, args)).toEqual({ stdout: serviceOutput, stderr: '' });
  });

  it('runs a service against its own test cluster, and exits', async (context) => {
    const program = await setUp(context);
    const args = ['run', ...words(testArgs).slice(1), 'service.mjs', certificates];
    expect(await run(program, args)).toEqual({ stdout: serviceOutput, stderr: '' });
  });

  it('runs the first example of highwater-testing, and exits', async (context) => {
    const program = await setUp(context);
    const { stdout } = await run(program, ['run', ...words(testArgs).slice(1), 'first.mjs']);
    expect(stdout).toBe('ann book\n');
  });

  it('survives a GOAWAY on an idle connection', async (context) => {
    const program = await setUp(context);
    let goaways = 0;
    const server = createServer().on('stream', (stream: ServerHttp2Stream) => {
      const { session } = stream;
      stream.on('error', () => undefined).resume();
      stream.respond(
        { 'content-type': 'application/grpc', 'grpc-status': '14' },
        { endStream: true },
      );
      // The client has ended its call by the time that it answers two pings in a row.
      session?.ping(() => session.destroyed || session.ping(() => session.close(() => goaways++)));
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    context.onTestFinished(() => void server.close());
    const { port } = server.address() as AddressInfo;
    writeFileSync(
      join(project, 'refused.mjs'),
      `import { connect } from 'highwater-client';
      await connect({ brokers: ['127.0.0.1:${port}'], connectTimeoutMs: 3000 }).catch((e) => console.log(e.code));`,
    );
    const { stdout } = await run(program, [...words(serviceArgs), 'refused.mjs']);
    expect([stdout, goaways > 0]).toEqual(['CONNECTION_LOST\n', true]);
  });

  it("passes the guide's test in its own test runner", async (context) => {
    const program = await setUp(context);
    const blocks = Array.from(guide.matchAll(/```ts\n(.*?)```/gs), ([, code = '']) => code);
    writeFileSync(
      join(project, `${name}.test.ts`),
      blocks.find((code) => code.includes(testApi)) ?? '',
    );
    const { stdout, stderr } = await run(program, [...words(testArgs), `./${name}.test.ts`]);
    expect(stdout + stderr).toContain(passed);
  });
});

/** The global setup has compiled the packages. */
async function install(): Promise<void> {
  writeFileSync(join(project, 'package.json'), '{ "private": true, "type": "module" }\n');
  const archives = await packInto(project, [
    '.',
    'dist/highwater-client',
    'dist/highwater-testing',
  ]);
  await installInto(project, [...archives, 'kafkajs@2.2.4']);
  cpSync(packagePath('docs/examples/testing/first.mjs'), join(project, 'first.mjs'));
  cpSync(packagePath('test/system/runtimes/service.mjs'), join(project, 'service.mjs'));
}

/** Rejects unless the program exits by itself, with 0. */
async function run(
  program: string,
  args: readonly string[],
): Promise<{ stdout: string; stderr: string }> {
  // MALLOC_PERTURB_ makes glibc overwrite freed memory, so that a runtime which still uses it crashes.
  const env = {
    ...process.env,
    NODE_OPTIONS: '',
    NO_COLOR: '1',
    DENO_NO_UPDATE_CHECK: '1',
    MALLOC_PERTURB_: '165',
  };
  const { stdout, stderr } = await promisify(execFile)(program, args, {
    cwd: project,
    env,
    timeout: 100_000,
  });
  return { stdout, stderr };
}
