import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { consumeCommand } from '../../../../tools/cli/commands/consume.ts';
import { produceCommand } from '../../../../tools/cli/commands/produce.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { runSimulated } from '../../../client/support/run-command.ts';

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
  cluster.createTopic('orders', 4);
  cluster.createTopic('copy', 2);
});
afterEach(() => cluster.close());

const valuesIn = (topic: string) =>
  cluster.topics.get(topic)?.partitions.map((partition) => partition.values());

describe('highwater produce', () => {
  it('repartitions the output of consume --json by key', async () => {
    const lines = '{"value":"a","key":"k","partition":3}\n{"value":"b","key":"k","partition":2}\n';
    await runSimulated(cluster, produceCommand, 'orders --format ndjson', lines);
    expect(valuesIn('orders')).toEqual([[], [], ['b'], ['a']]);
    const { out } = await runSimulated(cluster, consumeCommand, 'orders --json');
    const { code } = await runSimulated(cluster, produceCommand, 'copy --format ndjson', out);
    expect(code).toBe(0);
    const counts = valuesIn('copy')?.map((values) => values.length);
    expect(counts?.toSorted((a, b) => a - b)).toEqual([0, 2]);
  });

  it('reports the line number of a record with an unknown partition', async () => {
    const lines = '{"value":"a"}\n\n{"value":"b","partition":2}\n';
    const { code, err } = await runSimulated(
      cluster,
      produceCommand,
      'copy --format ndjson',
      lines,
    );
    expect(err).toMatch(/^1 record was written.*\n.*: line 3: topic "copy" has partitions 0 to 1/);
    expect(code).toBe(1);
  });

  it('warns after a failed send that the written records may not be a prefix of the input', async () => {
    const lines = '{"value":"a"}\n{"value":"b","partition":2}\n{"value":"c"}\n';
    const { err } = await runSimulated(cluster, produceCommand, 'copy --format ndjson', lines);
    expect(valuesIn('copy')?.flat().toSorted()).toEqual(['a', 'c']);
    expect(err).toMatch(
      /^2 records were written \(not necessarily the first ones\) and 1 was not acknowledged/,
    );
  });

  it('reports records as sent, not written, with --acks none', async () => {
    const { err } = await runSimulated(cluster, produceCommand, 'copy --acks none', 'a\nb\n');
    expect(err).toBe('2 records sent to copy, unacknowledged\n');
  });

  it('reports how many semi-sync writes only the leader acknowledged', async () => {
    for (const partition of cluster.createTopic('thin', 2).partitions.slice(1))
      partition.isFallback = true;
    const lines = [0, 1, 1].map((partition) => `{"value":"a","partition":${partition}}\n`).join('');
    const { err } = await runSimulated(
      cluster,
      produceCommand,
      'thin --format ndjson --acks semi-sync',
      lines,
    );
    expect(err).toBe('3 records written to thin, 2 of them acknowledged by the leader alone\n');
  });

  it('keeps duplicate --headers', async () => {
    await runSimulated(cluster, produceCommand, 'copy --headers a=1 --headers a=2', 'v\n');
    const { out } = await runSimulated(cluster, consumeCommand, 'copy --json');
    expect(out).toContain('"headers":[["a","1"],["a","2"]]');
  });

  it('rejects a line without the key separator unless --key is set', async () => {
    const lines = 'k:v\nplain\n';
    const args = 'copy --partition 0 --key-separator :';
    const { code, err } = await runSimulated(cluster, produceCommand, args, lines);
    expect(err).toMatch(/^1 record was .*\n.*: line 2: expected "KEY:VALUE", but found no ":"/);
    expect(code).toBe(2);
    expect(await runSimulated(cluster, produceCommand, `${args} --key k`, lines)).toMatchObject({
      code: 0,
    });
    expect(valuesIn('copy')?.[0]).toEqual(['v', 'v', 'plain']);
  });

  it('rejects --key-separator before sending if it is empty or the format is ndjson', async () => {
    for (const args of ['copy --key-separator=', 'copy --format ndjson --key-separator :']) {
      const { code, err } = await runSimulated(cluster, produceCommand, args, '{"value":"a"}\n');
      expect(err).toMatch(/--key-separator (must not be empty|cannot be used)/);
      expect(code).toBe(2);
    }
    expect(valuesIn('copy')).toEqual([[], []]);
  });

  it('keeps carriage returns in plain values and ignores them between ndjson records', async () => {
    await runSimulated(cluster, produceCommand, 'copy --partition 0', 'a\r\nb\r\n');
    const lines = '{"value":"c"}\r\n\r\n{"value":"d"}\r\n';
    await runSimulated(cluster, produceCommand, 'copy --partition 0 --format ndjson', lines);
    expect(valuesIn('copy')?.[0]).toEqual(['a\r', 'b\r', 'c', 'd']);
  });

  it('fails for an unknown topic even with empty input', async () => {
    expect(await runSimulated(cluster, produceCommand, 'copy')).toMatchObject({ code: 0 });
    const { code, err } = await runSimulated(cluster, produceCommand, 'cpoy');
    expect(err).toContain('[UNKNOWN_TOPIC]');
    expect(code).toBe(1);
  });

  it('writes the complete lines and exits on an interrupt while stdin is idle', async () => {
    const stop = new AbortController();
    async function* typing() {
      yield Buffer.from('a\nb\nhalf');
      stop.abort();
      await new Promise(() => undefined);
    }
    const host = { stdin: typing(), signal: stop.signal };
    const { code, err } = await runSimulated(cluster, produceCommand, 'copy --partition 0', host);
    expect(err).toBe('2 records written to copy\n');
    expect(valuesIn('copy')).toEqual([['a', 'b'], []]);
    expect(code).toBe(130);
  });

  it('exits on an interrupt and reports the number of unacknowledged records', async () => {
    const topic = cluster.topics.get('copy');
    if (topic !== undefined) cluster.elect(topic, 1, undefined);
    const stop = new AbortController();
    async function* piped() {
      yield Buffer.from('{"value":"a","partition":0}\n{"value":"b","partition":1}\n');
      cluster.clientClock.after(1_000, () => stop.abort());
    }
    const host = { stdin: piped(), signal: stop.signal };
    const begunMs = cluster.clientClock.now();
    const { code, err } = await runSimulated(cluster, produceCommand, 'copy --format ndjson', host);
    expect(err.split('\n')).toEqual([
      'write to copy/1 is delayed: the partition has no leader [LEADER_NOT_AVAILABLE]; retrying',
      '1 record written to copy; 1 was not acknowledged and may or may not have been written',
      '',
    ]);
    expect(code).toBe(130);
    expect(cluster.clientClock.now() - begunMs).toBeLessThan(5_000);
  });

  it('exits on an interrupt while the producer buffer is full', async () => {
    const topic = cluster.topics.get('copy');
    if (topic !== undefined) cluster.elect(topic, 0, undefined);
    const stop = new AbortController();
    cluster.clientClock.after(1_000, () => stop.abort());
    async function* endless() {
      for (;;) yield Buffer.from(`${'x'.repeat(512 * 1024)}\n`);
    }
    const host = { stdin: endless(), signal: stop.signal };
    const begunMs = cluster.clientClock.now();
    const { code, err } = await runSimulated(cluster, produceCommand, 'copy --partition 0', host);
    expect(err).toMatch(/^0 records written to copy; \d+ were not acknowledged/m);
    expect(code).toBe(130);
    expect(cluster.clientClock.now() - begunMs).toBeLessThan(5_000);
  });

  it('rejects an ndjson line that is not valid UTF-8', async () => {
    async function* latin1() {
      yield Buffer.from('{"value":"tea"}\n{"value":"café"}\n', 'latin1');
    }
    const args = 'copy --partition 0 --format ndjson';
    const { code, err } = await runSimulated(cluster, produceCommand, args, { stdin: latin1() });
    expect(valuesIn('copy')?.[0]).toEqual(['tea']);
    expect(err).toContain('line 2: invalid UTF-8');
    expect(code).toBe(2);
  });

  it('rejects an unpaired surrogate in an ndjson string', async () => {
    for (const line of [
      '{"key":"\\udc80"}',
      '{"headers":{"a":"\\ud800"}}',
      '{"headers":{"\\ud800":""}}',
    ]) {
      const { code, err } = await runSimulated(
        cluster,
        produceCommand,
        'copy --format ndjson',
        line,
      );
      expect(err).toMatch(/line 1: .* contains an unpaired surrogate/);
      expect(code).toBe(2);
    }
    await runSimulated(
      cluster,
      produceCommand,
      'copy --format ndjson',
      '{"value":"\\ud83c\\udf0a"}',
    );
    expect(valuesIn('copy')?.flat()).toEqual(['🌊']);
  });

  it('escapes terminal control characters in a rejected header name', async () => {
    const line = '{"headers":{"\\u001b[2J":1}}';
    const { err } = await runSimulated(cluster, produceCommand, 'copy --format ndjson', line);
    expect(err).toContain('line 1: header "\\u001b[2J" must be a string');
  });

  it('exits with the error of a failed send while stdin is idle', async () => {
    const stop = new AbortController();
    cluster.clientClock.after(20_000, () => stop.abort());
    async function* following() {
      yield Buffer.from('a\nhalf');
      await new Promise(() => undefined);
    }
    const host = { stdin: following(), signal: stop.signal };
    const { code, err } = await runSimulated(cluster, produceCommand, 'copy --partition 7', host);
    expect(err).toMatch(/and 1 was not acknowledged:\n.*\[UNKNOWN_PARTITION]/);
    expect(code).toBe(1);
  });

  it('suggests a similar name for an unknown topic', async () => {
    const { code, err } = await runSimulated(cluster, produceCommand, 'ordrs', 'a\n');
    expect(err).toBe(
      'highwater command: topic "ordrs" does not exist. Did you mean "orders"? [UNKNOWN_TOPIC]\n',
    );
    expect(code).toBe(1);
  });

  it('rejects an oversized line without buffering all of it', async () => {
    const zeros = Buffer.alloc(16 * 1024 * 1024);
    async function* image() {
      yield Buffer.from('a\nb\n');
      for (let sent = 0; sent < 64; sent++) yield zeros;
      throw new Error('a gigabyte was buffered');
    }
    const { code, err } = await runSimulated(cluster, produceCommand, 'copy', { stdin: image() });
    expect(err).toMatch(
      /^2 records were written before this error:\n.*line 3: .*\[RECORD_TOO_LARGE]/m,
    );
    expect(code).toBe(1);
  });
});
