import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { logDumpCommand, logVerifyCommand } from '../../../broker/main/log-commands.ts';
import type { Command } from '../../../client/cli/command.ts';
import { runCommand } from '../../../client/cli/command-line.ts';
import { consumeCommand } from '../../../client/cli/commands/consume.ts';
import { connect } from '../../../client/connect.ts';
import { startSingleNode } from './lone-node.ts';

/** The directory of a stopped node that has a record and a mark of deletion, and the name of its log. */
async function stoppedWithRecords() {
  const data = await mkdtemp(join(tmpdir(), 'highwater-dump-'));
  onTestFinished(() => rm(data, { recursive: true }));
  const node = await startSingleNode(data);
  await expect.poll(() => node.broker?.readiness(), { timeout: 10_000 }).toEqual([]);
  const client = await connect({ brokers: [node.addresses.grpc] });
  const { topicId } = await client.admin.createTopic({ name: 'orders', partitions: 1 });
  const producer = client.producer();
  await producer.send({ topic: 'orders', key: '\u009b2J', value: 'é\u001b[2J\noffset=1' });
  await producer.send({ topic: 'orders', key: 'gone', value: null, headers: { by: 'me' } });
  await client.close();
  await node.stop();
  return { data, log: `${topicId}-0` };
}

async function run(verb: Command, ...words: readonly string[]) {
  let said = '';
  const sink = {
    write(text: Uint8Array | string) {
      said += text.toString();
      return true;
    },
    once() {},
  };
  const host = { out: sink, err: sink, signal: new AbortController().signal, environment: {} };
  const code = await runCommand({ name: 'log', summary: '', ...verb }, words, host);
  return { code, said };
}

it('a dump for people has a line for each record, and nothing that a terminal would obey', async () => {
  const { data, log } = await stoppedWithRecords();
  const { code, said } = await run(logDumpCommand, log, '--records', '--data', data);
  expect(said).toContain(String.raw` key=\u009b2J value=é\u001b[2J\u000aoffset=1`);
  expect(said).toMatch(/\noffset=1 timestamp=\d+ key=gone headers=\[\["by","me"\]\]\n$/);
  expect(code).toBe(0);
  expect(await run(logDumpCommand, '--data', data)).toEqual({ code: 0, said: `LOG\n${log}\n` });
  for (const words of [
    ['orders-0'],
    [`${log}1`],
    [log, '--from', 'x'],
    [log, '--from', '1', '--to', '0'],
  ])
    expect((await run(logDumpCommand, ...words, '--data', data)).code).toBe(2);
});

it('a dump or a check that meets bad bytes does not end as one that is whole', async () => {
  const { data, log } = await stoppedWithRecords();
  const verify = (...logs: string[]) => run(logVerifyCommand, ...logs, '--data', data, '--json');
  const sound = await verify(log);
  expect(JSON.parse(sound.said)).toMatchObject({ logs: 1, batches: 2, faults: 0 });
  expect(sound.code).toBe(0);
  const folder = join(data, 'logs', log);
  const segment = join(folder, (await readdir(folder)).find((name) => name.endsWith('.log')) ?? '');
  const bytes = await readFile(segment);
  bytes.write('x', bytes.indexOf('offset=1'));
  await writeFile(segment, bytes);
  const { code, said } = await run(logDumpCommand, log, '--data', data);
  expect(said).toContain(' bad=');
  expect(code).toBe(4);
  const spoiled = await verify();
  expect(JSON.parse(spoiled.said.split('\n')[0] ?? '')).toMatchObject({
    log,
    file: segment,
    position: 0,
  });
  expect(spoiled.code).toBe(4);
});

it('a damaged index store keeps neither a check nor the node from its work', async () => {
  const { data } = await stoppedWithRecords();
  const spoil = async () => {
    await mkdir(join(data, 'index'), { recursive: true });
    await writeFile(join(data, 'index', 'data.mdb'), Buffer.alloc(9_000, 0xa5));
  };
  await spoil();
  expect((await run(logVerifyCommand, '--data', data)).code).toBe(0);
  await spoil();
  const node = await startSingleNode(data);
  const words = ['orders', '--from', '0', '--max', '1', '--brokers', node.addresses.grpc];
  const { said } = await run(consumeCommand, ...words);
  await node.stop();
  expect(said).toContain('offset=1');
});

it('logs whose stores are lost can be looked at, and no store is made in their place', async () => {
  const { data, log } = await stoppedWithRecords();
  for (const store of ['meta', 'index']) await rm(join(data, store), { recursive: true });
  const before = await readdir(data);
  const checked = await run(logVerifyCommand, '--data', data);
  expect(checked.said).toContain('no record knows it');
  expect(checked.code).toBe(4);
  expect((await run(logDumpCommand, log, '--records', '--data', data)).said).toContain('key=gone');
  expect(await readdir(data)).toEqual(before);
});
