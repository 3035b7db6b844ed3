/**
 * Checks that the .proto files are enough to write a client in another language. Skipped if Python
 * or grpcio is unavailable, except in CI.
 */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, expect, it } from 'vitest';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';

const schema = fileURLToPath(new URL('../../../proto/schema', import.meta.url));
const program = fileURLToPath(new URL('./python-client.py', import.meta.url));
const folder = mkdtempSync(join(tmpdir(), 'highwater-python-'));

afterAll(() => rmSync(folder, { recursive: true, force: true }));

it('a Python grpcio client creates a topic, produces plain records and fetches them', async (context) => {
  const python = join(folder, 'venv/bin/python');
  const steps = [
    ['python3', '-m', 'venv', join(folder, 'venv')],
    [python, '-m', 'pip', 'install', '--quiet', 'grpcio', 'grpcio-tools'],
  ];
  for (const args of steps) {
    const { code, err } = await run(args);
    const problem = `Python with grpcio is unavailable: ${args.join(' ')}: ${err}`;
    if (code !== 0 && !process.env['CI']) context.skip(problem);
    expect(code, problem).toBe(0);
  }
  const out = join(folder, 'contracts');
  mkdirSync(out);
  const protoFiles = readdirSync(join(schema, 'highwater/v1')).map(
    (name) => `highwater/v1/${name}`,
  );
  const outputs = [`--python_out=${out}`, `--grpc_python_out=${out}`];
  const compiled = await run([
    python,
    '-m',
    'grpc_tools.protoc',
    `-I${schema}`,
    ...outputs,
    ...protoFiles,
  ]);
  expect(compiled.code, compiled.err).toBe(0);

  await using cluster = await startDevCluster({ nodes: 3 });
  const [broker = ''] = cluster.brokers;
  const result = await run([python, program, out, broker]);
  expect(result.err).toBe('');
  expect(result.out.trimEnd().split('\n')).toEqual([
    'written 0 2 ',
    'read 0 k0 value 0 python',
    'read 1 k1 value 1 python',
    'read 2 k2 value 2 python',
    'rejected NOT_FOUND',
  ]);
}, 300_000);

function run([program = '', ...args]: readonly string[]): Promise<{
  readonly code: number;
  readonly out: string;
  readonly err: string;
}> {
  return new Promise((resolve) => {
    const child = execFile(program, args, { timeout: 200_000 }, (_error, out, err) =>
      resolve({ code: child.exitCode ?? -1, out, err }),
    );
  });
}
