import { afterEach, beforeEach, expect, it } from 'vitest';
import { consumeCommand } from '../../../../client/cli/commands/consume.ts';
import { produceCommand } from '../../../../client/cli/commands/produce.ts';
import { FakeCluster } from '../../support/fake-cluster.ts';
import { runTyped } from '../../support/run-typed.ts';

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
  cluster.createTopic('orders', 4);
  cluster.createTopic('copy', 2);
});
afterEach(() => cluster.close());

const valuesIn = (topic: string) =>
  cluster.topics.get(topic)?.partitions.map((partition) => partition.values());

it('what was consumed is copied to a topic of fewer partitions, by its keys', async () => {
  const lines = '{"value":"a","key":"k","partition":3}\n{"value":"b","key":"k","partition":2}\n';
  await runTyped(cluster, produceCommand, 'orders --format ndjson', lines);
  expect(valuesIn('orders')).toEqual([[], [], ['b'], ['a']]);
  const { out } = await runTyped(cluster, consumeCommand, 'orders --json');
  const { code } = await runTyped(cluster, produceCommand, 'copy --format ndjson', out);
  expect(code).toBe(0);
  const counts = valuesIn('copy')?.map((values) => values.length);
  expect(counts?.toSorted((a, b) => a - b)).toEqual([0, 2]);
});

it('a line that cannot be sent is named, as one that cannot be read', async () => {
  const lines = '{"value":"a"}\n\n{"value":"b","partition":2}\n';
  const { code, err } = await runTyped(cluster, produceCommand, 'copy --format ndjson', lines);
  expect(err).toMatch(/^1 records were written.*\n.*: line 3: copy has partitions 0 to 1/);
  expect(code).toBe(1);
});

it('records that were written behind one that failed are not counted as before it', async () => {
  const lines = '{"value":"a"}\n{"value":"b","partition":2}\n{"value":"c"}\n';
  const { err } = await runTyped(cluster, produceCommand, 'copy --format ndjson', lines);
  expect(valuesIn('copy')?.flat().toSorted()).toEqual(['a', 'c']);
  expect(err).toMatch(/^2 records were written, not always the first ones, and 1 not acknowledged/);
});

it('at acks none it does not end by saying that records are written', async () => {
  const { err } = await runTyped(cluster, produceCommand, 'copy --acks none', 'a\nb\n');
  expect(err).toBe('2 records sent to copy, unacknowledged\n');
});

it('at acks semi-sync it says how many records the leader alone has acknowledged', async () => {
  for (const partition of cluster.createTopic('thin', 2).partitions.slice(1))
    partition.isDegraded = true;
  const lines = [0, 1, 1].map((partition) => `{"value":"a","partition":${partition}}\n`).join('');
  const { err } = await runTyped(
    cluster,
    produceCommand,
    'thin --format ndjson --acks semi-sync',
    lines,
  );
  expect(err).toBe('3 records written to thin, 2 of them acknowledged by the leader alone\n');
});

it('a header that is given twice is written twice', async () => {
  await runTyped(cluster, produceCommand, 'copy --headers a=1 --headers a=2', 'v\n');
  const { out } = await runTyped(cluster, consumeCommand, 'copy --json');
  expect(out).toContain('"headers":[["a","1"],["a","2"]]');
});

it('a line without the separator is refused by its number, unless --key gives it a key', async () => {
  const lines = 'k:v\nplain\n';
  const typed = 'copy --partition 0 --key-separator :';
  const { code, err } = await runTyped(cluster, produceCommand, typed, lines);
  expect(err).toMatch(/^1 records were .*\n.*: line 2: expected "KEY:VALUE", but it has no ":"/);
  expect(code).toBe(2);
  expect(await runTyped(cluster, produceCommand, `${typed} --key k`, lines)).toMatchObject({
    code: 0,
  });
  expect(valuesIn('copy')?.[0]).toEqual(['v', 'v', 'plain']);
});

it('a separator that would separate nothing is refused before anything is sent', async () => {
  for (const typed of ['copy --key-separator=', 'copy --format ndjson --key-separator :']) {
    const { code, err } = await runTyped(cluster, produceCommand, typed, '{"value":"a"}\n');
    expect(err).toContain('--key-separator: ');
    expect(code).toBe(2);
  }
  expect(valuesIn('copy')).toEqual([[], []]);
});

it('a carriage return is part of a value, and space between records of JSON', async () => {
  await runTyped(cluster, produceCommand, 'copy --partition 0', 'a\r\nb\r\n');
  const lines = '{"value":"c"}\r\n\r\n{"value":"d"}\r\n';
  await runTyped(cluster, produceCommand, 'copy --partition 0 --format ndjson', lines);
  expect(valuesIn('copy')?.[0]).toEqual(['a\r', 'b\r', 'c', 'd']);
});

it('a topic that does not exist is a failure without any input too', async () => {
  expect(await runTyped(cluster, produceCommand, 'copy')).toMatchObject({ code: 0 });
  const { code, err } = await runTyped(cluster, produceCommand, 'cpoy');
  expect(err).toContain('[UNKNOWN_TOPIC]');
  expect(code).toBe(1);
});

it('an interrupt ends it while its input is silent, and the lines that it has read by then are written', async () => {
  const stop = new AbortController();
  async function* typing() {
    yield Buffer.from('a\nb\nhalf');
    stop.abort();
    await new Promise(() => undefined);
  }
  const given = { stdin: typing(), signal: stop.signal };
  const { code, err } = await runTyped(cluster, produceCommand, 'copy --partition 0', given);
  expect(err).toBe('2 records written to copy\n');
  expect(valuesIn('copy')).toEqual([['a', 'b'], []]);
  expect(code).toBe(130);
});

it('an interrupt ends it while nobody acknowledges, and it tells of how many records', async () => {
  const topic = cluster.topics.get('copy');
  if (topic !== undefined) cluster.elect(topic, 1, undefined);
  const stop = new AbortController();
  async function* piped() {
    yield Buffer.from('{"value":"a","partition":0}\n{"value":"b","partition":1}\n');
    cluster.clientClock.after(1_000, () => stop.abort());
  }
  const given = { stdin: piped(), signal: stop.signal };
  const begunMs = cluster.clientClock.now();
  const { code, err } = await runTyped(cluster, produceCommand, 'copy --format ndjson', given);
  expect(err.split('\n')).toEqual([
    'copy/1 waits: the partition has no leader [LEADER_NOT_AVAILABLE]; trying again',
    '1 records written to copy, 1 not acknowledged: they may be written or not',
    '',
  ]);
  expect(code).toBe(130);
  expect(cluster.clientClock.now() - begunMs).toBeLessThan(5_000);
});

it('an interrupt ends it while it waits for room', async () => {
  const topic = cluster.topics.get('copy');
  if (topic !== undefined) cluster.elect(topic, 0, undefined);
  const stop = new AbortController();
  cluster.clientClock.after(1_000, () => stop.abort());
  async function* endless() {
    for (;;) yield Buffer.from(`${'x'.repeat(512 * 1024)}\n`);
  }
  const given = { stdin: endless(), signal: stop.signal };
  const begunMs = cluster.clientClock.now();
  const { code, err } = await runTyped(cluster, produceCommand, 'copy --partition 0', given);
  expect(err).toMatch(/^0 records written to copy, \d+ not acknowledged/m);
  expect(code).toBe(130);
  expect(cluster.clientClock.now() - begunMs).toBeLessThan(5_000);
});

it('a line of ndjson that is not UTF-8 is refused, not written with other bytes', async () => {
  async function* latin1() {
    yield Buffer.from('{"value":"tea"}\n{"value":"café"}\n', 'latin1');
  }
  const typed = 'copy --partition 0 --format ndjson';
  const { code, err } = await runTyped(cluster, produceCommand, typed, { stdin: latin1() });
  expect(valuesIn('copy')?.[0]).toEqual(['tea']);
  expect(err).toContain('line 2: this is not UTF-8');
  expect(code).toBe(2);
});

it('half a character in a text of ndjson is refused too', async () => {
  for (const line of [
    '{"key":"\\udc80"}',
    '{"headers":{"a":"\\ud800"}}',
    '{"headers":{"\\ud800":""}}',
  ]) {
    const { code, err } = await runTyped(cluster, produceCommand, 'copy --format ndjson', line);
    expect(err).toMatch(/line 1: .* has half a character/);
    expect(code).toBe(2);
  }
  await runTyped(cluster, produceCommand, 'copy --format ndjson', '{"value":"\\ud83c\\udf0a"}');
  expect(valuesIn('copy')?.flat()).toEqual(['🌊']);
});

it('the name of a header that is refused does not command the terminal', async () => {
  const line = '{"headers":{"\\u001b[2J":1}}';
  const { err } = await runTyped(cluster, produceCommand, 'copy --format ndjson', line);
  expect(err).toContain('line 1: header "\\u001b[2J" is a text');
});

it('a record that fails ends it while its input is silent, and it says why', async () => {
  const stop = new AbortController();
  cluster.clientClock.after(20_000, () => stop.abort());
  async function* following() {
    yield Buffer.from('a\nhalf');
    await new Promise(() => undefined);
  }
  const given = { stdin: following(), signal: stop.signal };
  const { code, err } = await runTyped(cluster, produceCommand, 'cpoy', given);
  expect(err).toMatch(/and 1 not acknowledged:\n.*\[UNKNOWN_TOPIC]/);
  expect(code).toBe(1);
});

it('a line that no record could hold is refused before its end has come', async () => {
  const zeros = Buffer.alloc(16 * 1024 * 1024);
  async function* image() {
    yield Buffer.from('a\nb\n');
    for (let sent = 0; sent < 64; sent++) yield zeros;
    throw new Error('a gigabyte was kept');
  }
  const { code, err } = await runTyped(cluster, produceCommand, 'copy', { stdin: image() });
  expect(err).toMatch(/^2 records were written before this:\n.*line 3: .*\[RECORD_TOO_LARGE]/m);
  expect(code).toBe(1);
});
