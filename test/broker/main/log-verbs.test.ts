import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { logDumpVerb } from '../../../broker/main/log-verbs.ts';
import { runVerb } from '../../../client/cli/run-verb.ts';
import { connect } from '../../../client/connect.ts';
import { startLoneNode } from './lone-node.ts';

/** The directory of a stopped node that has one record, and the name of its log. */
async function stoppedWithRecord() {
  const data = await mkdtemp(join(tmpdir(), 'highwater-dump-'));
  onTestFinished(() => rm(data, { recursive: true }));
  const node = await startLoneNode(data);
  await expect.poll(() => node.broker?.readiness(), { timeout: 10_000 }).toEqual([]);
  const client = await connect({ brokers: [node.addresses.grpc] });
  const { topicId } = await client.admin.createTopic({ name: 'orders', partitions: 1 });
  await client.producer().send({ topic: 'orders', key: '\u009b2J', value: 'é\u001b[2J\noffset=1' });
  await client.close();
  await node.stop();
  return { data, log: `${topicId}-0` };
}

async function dump(...words: readonly string[]) {
  let said = '';
  const sink = {
    write: (text: Uint8Array | string) => (said += text.toString()) !== '',
    once() {},
  };
  const host = { out: sink, err: sink, signal: new AbortController().signal, environment: {} };
  const code = await runVerb({ name: 'log dump', summary: '', ...logDumpVerb }, words, host);
  return { code, said };
}

it('a dump for people has a line for each record, and nothing that a terminal would obey', async () => {
  const { data, log } = await stoppedWithRecord();
  const { code, said } = await dump(log, '--records', '--data', data);
  expect(said).toContain(String.raw` key=\u009b2J value=é\u001b[2J\u000aoffset=1 `);
  expect(code).toBe(0);
});

it('a dump that meets bad bytes does not end as one that is whole', async () => {
  const { data, log } = await stoppedWithRecord();
  const folder = join(data, 'logs', log);
  const segment = join(folder, (await readdir(folder)).find((name) => name.endsWith('.log')) ?? '');
  const bytes = await readFile(segment);
  bytes.write('x', bytes.indexOf('offset=1'));
  await writeFile(segment, bytes);
  const { code, said } = await dump(log, '--data', data);
  expect(said).toContain(' bad=');
  expect(code).toBe(4);
});
