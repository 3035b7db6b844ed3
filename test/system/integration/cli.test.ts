/** Runs the compiled CLI as a child process to test pipes, exit codes and JSON output. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text as textOf } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import type { InProcessCluster } from '../../../tools/testing/in-process-cluster.ts';
import { builtCommand } from '../../support/built-command.ts';

let cluster: InProcessCluster;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 3 });
});

afterAll(() => cluster.close());

interface CommandResult {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
}

interface RunningCommand {
  readonly child: ReturnType<typeof spawn>;
  readonly ended: Promise<CommandResult>;
}

function start(args: readonly string[], brokers = cluster.brokers.join(',')): RunningCommand {
  const env = { ...process.env, HIGHWATER_BROKERS: brokers, NODE_OPTIONS: '' };
  const child = spawn(process.execPath, [builtCommand, ...args], { env });
  let out = '';
  let err = '';
  child.stdout.on('data', (chunk: Buffer) => (out += chunk.toString()));
  child.stderr.on('data', (chunk: Buffer) => (err += chunk.toString()));
  const ended = new Promise<CommandResult>((resolve) => {
    child.once('close', (code) => resolve({ code, out, err }));
  });
  return { child, ended };
}

/** Runs a command line with `input` on stdin. */
function run(line: string, input = ''): Promise<CommandResult> {
  const { child, ended } = start(line.split(' '));
  child.stdin?.end(input);
  return ended;
}

/** Runs a command with `--json`, expects success and returns the parsed rows. */
async function json(line: string, input = ''): Promise<Record<string, unknown>[]> {
  const { code, out, err } = await run(`${line} --json`, input);
  expect(code, `${line}: ${err}`).toBe(0);
  return out
    .split('\n')
    .filter((text) => text !== '')
    .map((text) => JSON.parse(text) as Record<string, unknown>);
}

describe('CLI topic, produce and consume commands', () => {
  it('create, list, describe, alter and delete a topic', async () => {
    expect(await json('topic create short --partitions 2')).toMatchObject([{ topic: 'short' }]);
    expect(await json('topic list')).toContainEqual(
      expect.objectContaining({ topic: 'short', partitions: 2, replicas: 3 }),
    );
    await json('topic alter short --config retention.ms=60000 --partitions 3');
    const rows = await json('topic describe short');
    expect(rows.filter((row) => 'leader' in row)).toHaveLength(3);
    expect(rows).toContainEqual(
      expect.objectContaining({ setting: 'retention.ms', value: '60000' }),
    );
    await json('topic delete short');
    expect(await json('topic list')).toEqual([]);
  });

  it('preserve keys and headers when piping records between topics', async () => {
    await json('topic create pipes --partitions 3');
    await json('topic create copies --partitions 1');
    const lines = [
      { key: 'a', value: 'one', headers: { from: 'shop' } },
      { key: 'b', value: { nested: [1, 2] } },
      { key64: '/w==', value64: '/wAB' },
      {
        value: 'twice',
        headers: [
          ['to', 'a'],
          ['to', { base64: '/w==' }],
        ],
      },
    ];
    const input = lines.map((line) => `${JSON.stringify(line)}\n`).join('');
    const written = await json('produce pipes --format ndjson', input);
    expect(written).toEqual([{ topic: 'pipes', written: 4, degraded: 0 }]);
    const consumed = await run('consume pipes --json');
    await json('produce copies --format ndjson --partition 0', consumed.out);
    const copies = await json('consume copies --format json');
    expect(copies).toHaveLength(4);
    expect(copies).toContainEqual(
      expect.objectContaining({ key: 'a', value: 'one', headers: { from: 'shop' } }),
    );
    expect(copies).toContainEqual(expect.objectContaining({ key64: '/w==', value64: '/wAB' }));
    expect(copies).toContainEqual(expect.objectContaining({ headers: lines[3]?.headers }));
  });

  it('split lines at --key-separator and print keys with --format key-value', async () => {
    await json('topic create pairs --partitions 1');
    const options = '--key-separator = --key none --headers source=file';
    await json(`produce pairs ${options}`, 'k=v=w\nplain\n');
    const { out } = await run('consume pairs --format key-value');
    expect(out).toBe('k\tv=w\nnone\tplain\n');
    expect(await json('consume pairs --max 1')).toMatchObject([{ headers: { source: 'file' } }]);
  });

  it('report progress when producing for more than a second', async () => {
    const { child, ended } = start(['produce', 'pairs']);
    child.stdin?.write('first\n');
    const writing = setInterval(() => child.stdin?.write('more\n'), 100);
    await new Promise<void>((resolve) => {
      child.stderr?.on('data', (chunk: Buffer) => {
        if (/\d+ records? written\n/.test(chunk.toString())) resolve();
      });
    });
    clearInterval(writing);
    child.stdin?.end();
    expect((await ended).code).toBe(0);
  });
});

describe('CLI produce with invalid input', () => {
  it('skips blank lines and reports the bad line number and the records already written', async () => {
    await json('topic create mended --partitions 1');
    const lines = '{"value":"a"}\n\n{"value":"b"}\n{"v":"c"}\n';
    const { code, err } = await run('produce mended --format ndjson', lines);
    expect(code).toBe(2);
    expect(err).toMatch(/^2 records were written before this error:\n.*line 4: unknown field "v"/);
    expect(await json('consume mended')).toHaveLength(2);
  });
});

describe('CLI cluster elect', () => {
  it('rejects a node without a replica, and shows in a dry run that the target is in sync', async () => {
    await json('topic create led --assign 1,2');
    const none = await run('cluster elect led/0 --leader 3');
    expect(none.code).toBe(2);
    expect(none.err).toContain('the replicas are on 1, 2');
    expect(await json('cluster elect led/0 --leader 2 --dry-run')).toEqual([
      { topic: 'led', partition: 0, leader: 1, wanted: 2, isInSync: true },
    ]);
    expect((await run('cluster elect led/0')).out).toBe('node 1 already leads led/0\n');
  });
});

describe('CLI group and cluster commands', () => {
  it('reset, describe and delete an empty group', async () => {
    await json('topic create grouped --partitions 2');
    await json('produce grouped', 'a\nb\nc\nd\n');
    await json('group reset billing grouped --to earliest');
    expect(await json('group list')).toMatchObject([{ group: 'billing', state: 'empty' }]);
    const rows = await json('group describe billing');
    const lag = rows.filter((row) => row['topic'] === 'grouped');
    expect(lag.reduce((sum, row) => sum + Number(row['lag']), 0)).toBe(4);
    for (const row of lag) expect(Number(row['lagBytes']) > 0).toBe(Number(row['lag']) > 0);
    await json('group delete billing');
    expect(await json('group list')).toEqual([]);
  });

  it('print the brokers, events, features and voters', async () => {
    const rows = await json('cluster describe');
    expect(JSON.stringify(rows)).toContain('127.0.0.1');
    expect((await json('cluster events')).length).toBeGreaterThan(0);
    expect((await json('cluster features')).length).toBeGreaterThan(0);
    expect((await json('cluster voters')).length).toBeGreaterThanOrEqual(1);
  });
});

describe('CLI exit codes', () => {
  it.each([
    ['--version', 0],
    ['topic list', 0],
    ['topic describe nothing', 1],
    ['topic create', 2],
    ['topic create x --partition 3', 2],
    ['nothing', 2],
  ])('%s exits with %i', async (line, code) => {
    expect((await run(line)).code).toBe(code);
  });

  it('exits with 3 when no broker is reachable and 130 on SIGINT', async () => {
    const unreachable = start(['topic', 'list', '--timeout', '200'], '127.0.0.1:1');
    expect(await unreachable.ended).toMatchObject({ code: 3, out: '' });
    await json('topic create endless --partitions 1');
    await json('produce endless', 'x\n');
    const { child, ended } = start(['consume', 'endless', '--follow']);
    await new Promise((read) => child.stdout?.once('data', read));
    child.kill('SIGINT');
    expect((await ended).code).toBe(130);
  });

  it('exits with 0 when stdout is closed during --follow or --help', async () => {
    for (const args of [['cluster', 'events', '--follow'], ['--help']]) {
      const { child, ended } = start(args);
      child.stdout?.once('data', () => child.stdout?.destroy());
      const progress = { isOver: false };
      const over = ended.finally(() => (progress.isOver = true));
      // The command notices the closed pipe only when it writes, so keep generating events.
      for (let at = 0; !progress.isOver; at++) await run(`topic create ${args.length}-${at}`);
      expect(await over).toMatchObject({ code: 0, err: '' });
    }
  });

  it('exits with 0 when stdout is closed partway through consume', async () => {
    await json('produce endless', 'filler filler filler\n'.repeat(200_000));
    const { child, ended } = start(['consume', 'endless']);
    child.stdout?.once('data', () => child.stdout?.destroy());
    expect((await ended).code).toBe(0);
  });
});

describe('CLI with unusable stdin or stdout', () => {
  /** Runs `highwater <line>` through the shell with `exec`, so that signals reach it directly. */
  function inShell(line: string) {
    const env = { ...process.env, HIGHWATER_BROKERS: cluster.brokers.join(','), NODE_OPTIONS: '' };
    const args = ['-c', `exec "$0" "$1" ${line}`, process.execPath, builtCommand];
    const child = spawn('sh', args, { env });
    onTestFinished(() => void child.kill('SIGKILL'));
    return child;
  }

  it('exits on the first SIGTERM while blocked on stdout', async () => {
    await json('topic create unread --partitions 1');
    await json('produce unread', `${'x'.repeat(1_000)}\n`.repeat(5_000));
    const child = inShell('consume unread');
    await once(child.stdout, 'readable');
    child.kill('SIGTERM');
    expect(await once(child, 'exit', { signal: AbortSignal.timeout(10_000) })).toEqual([130, null]);
  });

  it('rejects a directory as stdin instead of treating it as empty', async () => {
    await json('topic create folder --partitions 1');
    const child = inShell('produce folder < .');
    const [err] = await Promise.all([textOf(child.stderr), once(child, 'exit')]);
    expect(err).toContain('standard input is a directory');
    expect(child.exitCode).toBe(2);
  });
});
