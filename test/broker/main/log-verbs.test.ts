import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { logDumpVerb } from '../../../broker/main/log-verbs.ts';
import { runVerb } from '../../../client/cli/run-verb.ts';
import { connect } from '../../../client/connect.ts';
import { startLoneNode } from './lone-node.ts';

it('a dump for people has a line for each record, and nothing that a terminal would obey', async () => {
  const data = await mkdtemp(join(tmpdir(), 'highwater-dump-'));
  const node = await startLoneNode(data);
  await expect.poll(() => node.broker?.readiness(), { timeout: 10_000 }).toEqual([]);
  const client = await connect({ brokers: [node.addresses.grpc] });
  const { topicId } = await client.admin.createTopic({ name: 'orders', partitions: 1 });
  await client.producer().send({ topic: 'orders', key: '\u009b2J', value: 'é\u001b[2J\noffset=1' });
  await client.close();
  await node.stop();
  let said = '';
  const sink = {
    write: (text: Uint8Array | string) => (said += text.toString()) !== '',
    once() {},
  };
  const host = { out: sink, err: sink, signal: new AbortController().signal, environment: {} };
  const words = [`${topicId}-0`, '--records', '--data', data];
  await runVerb({ name: 'log dump', summary: '', ...logDumpVerb }, words, host);
  await rm(data, { recursive: true });
  expect(said).toContain(String.raw` key=\u009b2J value=é\u001b[2J\u000aoffset=1 `);
});
