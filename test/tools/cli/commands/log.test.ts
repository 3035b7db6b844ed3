import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../../client/connect.ts';
import { lmdbKeyValueOpener } from '../../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { consumeCommand } from '../../../../tools/cli/commands/consume.ts';
import { logDumpCommand, logVerifyCommand } from '../../../../tools/cli/commands/log.ts';
import { parseRecordJson } from '../../../../tools/cli/record-json.ts';
import type { Command } from '../../../../tools/lib/command-line/command.ts';
import { runCommand } from '../../../../tools/lib/command-line/command-line.ts';
import { startSingleNode } from '../../../broker/main/single-node.ts';

/** Creates a stopped node whose only log holds a record and a tombstone. */
async function stoppedWithRecords() {
  const data = await mkdtemp(join(tmpdir(), 'highwater-dump-'));
  onTestFinished(() => rm(data, { recursive: true }));
  const node = await startSingleNode(data);
  await expect.poll(() => node.broker?.readiness()).toEqual([]);
  const client = await connect({ brokers: [node.addresses.grpc] });
  const { topicId } = await client.admin.createTopic({ name: 'orders', partitions: 1 });
  const producer = client.producer();
  await producer.send({ topic: 'orders', key: '\u009b2J', value: 'é\u001b[2J\noffset=1' });
  await producer.send({ topic: 'orders', key: 'gone', value: null, headers: { by: 'me' } });
  await client.close();
  await node.stop();
  return { data, log: `${topicId}-0` };
}

async function run(command: Command, ...args: readonly string[]) {
  let output = '';
  const sink = {
    write(text: Uint8Array | string) {
      output += text.toString();
      return true;
    },
    once() {},
  };
  const host = { out: sink, err: sink, signal: new AbortController().signal, environment: {} };
  const code = await runCommand({ name: 'log', summary: '', ...command }, args, host);
  return { code, output };
}

describe('highwater log', () => {
  it('dump prints each record on one line, with control characters escaped', {
    tags: 'slow',
  }, async () => {
    const { data, log } = await stoppedWithRecords();
    const { code, output } = await run(logDumpCommand, log, '--records', '--data', data);
    expect(output).toContain(String.raw` key=\u009b2J value=é\u001b[2J\u000aoffset=1`);
    expect(output).toMatch(/\noffset=1 timestamp=\d+ key=gone headers=\{"by":"me"\}\n$/);
    expect(code).toBe(0);
    expect(await run(logDumpCommand, '--data', data)).toEqual({ code: 0, output: `LOG\n${log}\n` });
    for (const args of [
      ['orders-0'],
      [`${log}1`],
      [log, '--from', 'x'],
      [log, '--from', '1', '--to', '0'],
    ])
      expect((await run(logDumpCommand, ...args, '--data', data)).code).toBe(2);
  });

  it('dump reads a folder by its path, in the format that produce accepts', {
    tags: 'slow',
  }, async () => {
    const { data, log } = await stoppedWithRecords();
    const { code, output } = await run(
      logDumpCommand,
      join(data, 'logs', log),
      '--records',
      '--json',
    );
    const lines = output.trim().split('\n');
    expect(lines.map((line) => parseRecordJson(line, 'copy', 1))).toMatchObject([
      { key: '\u009b2J', value: 'é\u001b[2J\noffset=1' },
      { key: 'gone', value: null, headers: [['by', 'me']] },
    ]);
    expect([code, (await run(logDumpCommand, data)).code]).toEqual([0, 2]);
  });

  it('dump and verify report corruption and exit with code 4', async () => {
    const { data, log } = await stoppedWithRecords();
    const verify = (...logs: string[]) => run(logVerifyCommand, ...logs, '--data', data, '--json');
    const intact = await verify(log);
    expect(JSON.parse(intact.output)).toMatchObject({ logs: 1, batches: 2, faults: 0 });
    expect(intact.code).toBe(0);
    const folder = join(data, 'logs', log);
    const segment = join(
      folder,
      (await readdir(folder)).find((name) => name.endsWith('.log')) ?? '',
    );
    const bytes = await readFile(segment);
    bytes.write('x', bytes.indexOf('offset=1'));
    await writeFile(segment, bytes);
    const { code, output } = await run(logDumpCommand, log, '--data', data);
    expect(output).toContain(' bad=');
    expect(code).toBe(4);
    const corrupted = await verify();
    expect(JSON.parse(corrupted.output.split('\n')[0] ?? '')).toMatchObject({
      log,
      file: segment,
      position: 0,
    });
    expect(corrupted.code).toBe(4);
  });

  it('verify reports a row that has vanished from the store', { tags: 'slow' }, async () => {
    const { data } = await stoppedWithRecords();
    const options = { durability: 'synced', tables: ['log-producers'] } as const;
    const store = await lmdbKeyValueOpener({ clock: nodeClock }).open(join(data, 'meta'), options);
    const rows = [...store.range('log-producers', {})];
    await store.commit(rows.map(({ key }) => ({ table: 'log-producers', key, value: undefined })));
    await store.close();
    const { code, output } = await run(logVerifyCommand, '--data', data);
    expect(output).toContain('rows of the table log-producers fail their checksum');
    expect(code).toBe(4);
  });

  it('verify and node start-up both tolerate a corrupt index store', { tags: 'slow' }, async () => {
    const { data } = await stoppedWithRecords();
    const corrupt = async () => {
      await mkdir(join(data, 'index'), { recursive: true });
      await writeFile(join(data, 'index', 'data.mdb'), Buffer.alloc(9_000, 0xa5));
    };
    await corrupt();
    expect((await run(logVerifyCommand, '--data', data)).code).toBe(0);
    await corrupt();
    const node = await startSingleNode(data);
    const args = ['orders', '--from', '0', '--max', '1', '--brokers', node.addresses.grpc];
    const { output } = await run(consumeCommand, ...args);
    await node.stop();
    expect(output).toContain('offset=1');
  });

  it('inspects logs whose stores are missing without creating new stores', async () => {
    const { data, log } = await stoppedWithRecords();
    for (const store of ['meta', 'index']) await rm(join(data, store), { recursive: true });
    const before = await readdir(data);
    const checked = await run(logVerifyCommand, '--data', data);
    expect(checked.output).toContain('has no metadata');
    expect(checked.code).toBe(4);
    expect((await run(logDumpCommand, log, '--records', '--data', data)).output).toContain(
      'key=gone',
    );
    expect(await readdir(data)).toEqual(before);
  });
});
