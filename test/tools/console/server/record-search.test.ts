import { describe, expect, it } from 'vitest';
import { BatchInspector } from '../../../../broker/storage/compression/batch-inspector.ts';
import type { ProducerRecord } from '../../../../client/index.ts';
import type { RecordsResponse } from '../../../../tools/console/messages.ts';
import { parseFilter } from '../../../../tools/console/record-filter.ts';
import {
  batchOpener,
  createRecordPageReader,
  parseRecordsQuery,
} from '../../../../tools/console/server/record-pages.ts';
import { simulatedNodes } from '../../../client/support/simulated-nodes.ts';

async function topicWith(records: readonly Omit<ProducerRecord, 'topic'>[]) {
  const { client, run, time } = await simulatedNodes(['broker,controller']);
  await run(client.ensure(['orders']));
  const producer = client.producer();
  await run(producer.sendBatch(records.map((record) => ({ ...record, topic: 'orders' }))));
  const read = createRecordPageReader(time.clock);
  const open = batchOpener(new BatchInspector(time.clock), time.clock, 'anna');
  const page = (fields: Record<string, string>) => {
    const query = parseRecordsQuery(new URLSearchParams({ topic: 'orders', ...fields }));
    return run(read(client, query, new AbortController().signal, open));
  };
  /** Follows a backward search to the start of the log. */
  const pages = async (fields: Record<string, string>) => {
    const all = [await page({ ...fields, before: 'end' })];
    for (let last = all[0]; last?.isTruncated; last = all.at(-1))
      all.push(await page({ ...fields, before: String(last.next) }));
    return all;
  };
  return { client, run, producer, page, pages };
}

const offsetsOf = (...pages: RecordsResponse[]) =>
  pages.flatMap(({ records }) => records.map(({ offset }) => Number(offset)));

describe('a search of the console', () => {
  it('applies a key, a filter and a text', async () => {
    const { page } = await topicWith([
      { key: 'user-1', value: '{"status":"paid","total":7,"tags":["new"],"id":9007199254740993}' },
      {
        key: 'user-12',
        value: '{"status":"unpaid","total":120,"a b":{"c":null},"id":9007199254740992}',
      },
      { key: 'user-1', value: '{"status":', headers: { source: 'web shop', 'x.try': '10' } },
      { value: null, headers: { source: 'app', 'x.try': '9' } },
      { value: '[{"total":"7"}]' },
    ]);
    const cases: [Record<string, string>, number[]][] = [
      [{ key: 'user-1' }, [0, 2]],
      [{ search: 'user-1' }, [0, 1, 2]],
      [{ search: 'shop' }, [2]],
      [{ key: 'user-1', where: 'value.total = 7', search: 'paid' }, [0]],
      ...Object.entries({
        'value.status = paid': [0],
        'value.status != paid': [1],
        'value.status contains paid AND value.total>=100': [1],
        'value.total < 120': [0],
        'value.status > q': [1],
        'value.total = "7"': [],
        'value[0].total = 7': [4],
        'value[0].total > 6.5': [4],
        'value.tags contains new': [0],
        'value["a b"].c = null': [1],
        'value.id = 9007199254740993': [0],
        'value.constructor != x': [],
        'value = null': [3],
        'key contains 12': [1],
        'header.source = "web shop"': [2],
        'header.source != app': [2],
        'header.x.try > 9': [2],
      }).map(([where, offsets]): [Record<string, string>, number[]] => [{ where }, offsets]),
    ];
    for (const [fields, offsets] of cases)
      expect([fields, offsetsOf(await page({ from: '0', ...fields }))]).toEqual([fields, offsets]);
  });

  it('goes backwards through records of any size without missing or repeating one', async () => {
    const sizeAt = (at: number) => (at >= 300 && at < 330 ? 500_000 : 10);
    const records = Array.from({ length: 3_000 }, (_, at) => ({
      key: at % 7 === 0 ? 'wanted' : 'other',
      value: Buffer.alloc(sizeAt(at), 'x'),
    }));
    const { pages } = await topicWith(records);
    const wanted = records.flatMap(({ key }, at) => (key === 'wanted' ? at : [])).reverse();
    expect(offsetsOf(...(await pages({ key: 'wanted' })))).toEqual(wanted);
    const misses = await pages({ search: 'absent' });
    expect(misses.reduce((sum, { scannedRecords }) => sum + scannedRecords, 0)).toBe(3_000);
    expect(Math.max(...misses.map(({ scannedBytes }) => scannedBytes))).toBeLessThan(5_000_000);
  });

  it('goes backwards past aborted records and markers, to a start that has moved', async () => {
    const { client, run, producer, pages } = await topicWith([{ key: 'k' }, { key: 'k' }]);
    const record = { topic: 'orders', key: 'k' };
    await run(producer.transaction((tx) => tx.send(record)));
    const aborted = producer.transaction((tx) =>
      tx.send(record).then(() => Promise.reject(new Error('no'))),
    );
    await expect(run(aborted)).rejects.toThrow('no');
    await run(producer.transaction(() => undefined));
    const { offset } = await run(producer.send(record));
    await run(client.admin.deleteRecords({ topic: 'orders', partition: 0, before: 1n }));
    expect(offsetsOf(...(await pages({ key: 'k' })))).toEqual([Number(offset), 2, 1]);
  });

  it('counts the values that are too large to parse', async () => {
    const { page } = await topicWith([
      { value: JSON.stringify({ a: 1, pad: 'x'.repeat(300_000) }) },
    ]);
    expect(await page({ where: 'value.a = 1' })).toMatchObject({ records: [], skippedRecords: 1 });
  });

  it.each([
    ['status = paid', 'character 1: expected key, value, value.FIELD or header.NAME, not status'],
    ['value.a == 1', 'character 9: expected one of = != <= >= < > contains, not =='],
    ['value.a =', 'character 10: expected a word, a number or text in double quotes'],
    ["value.a = 'b'", "character 11: expected a word, a number or text in double quotes, not 'b'"],
    ['value.a = "b', 'character 11: this quote is never closed'],
    ['value.a = "\\q"', 'character 11: this text has an invalid escape'],
    ['value.a = 1 or key = 2', 'character 13: expected "and" before another condition'],
    ['value.a = 1 and', 'character 16: expected key'],
    ['value[x] = 1', 'character 7: expected an index'],
    ['header = 1', 'character 7: expected the name of a header'],
    [Array(9).fill('key = 1').join(' and '), 'at most 8 conditions'],
    ['k'.repeat(501), 'at most 500 characters'],
  ])('points at the mistake in the filter %s', (where, message) => {
    expect(() => parseFilter(where)).toThrow(message);
    expect(() => parseRecordsQuery(new URLSearchParams({ topic: 'orders', where }))).toThrow(
      expect.objectContaining({ code: 'INVALID_REQUEST' }),
    );
  });
});
