import { describe, expect, it } from 'vitest';
import { NonRetriableError, type TransformHandler } from '../../../client/index.ts';
import { rejection } from '../support/rejection.ts';
import {
  deadLetter,
  expectLateSendIgnored,
  expectOneResultEach,
  expectOnlyCulpritBlamed,
  expectOutputAheadAborted,
  numbers,
  startTransform,
} from './transform-scenarios.ts';

const copy: TransformHandler = ({ value }, tx) => void tx.send({ topic: 'out', value });
const failAt =
  (offset: bigint, error = new Error('no funds')): TransformHandler =>
  (record, tx) => {
    copy(record, tx);
    if (record.offset === offset) throw error;
  };

describe('Consumer.transform', () => {
  it.each([1, 4, 16])(
    'commits one output or dead letter per record, in key order, at concurrency %i',
    expectOneResultEach,
  );
  it('aborts the output of a record that finished ahead of a failed one', expectOutputAheadAborted);
  it('ignores what a failed attempt sends later', expectLateSendIgnored);
  it(
    'dead-letters only the record whose output made the broker refuse a batch',
    expectOnlyCulpritBlamed,
  );

  it('commits the records before a failure, names its offset, and can continue there', async () => {
    const t = await startTransform(5);
    const cause = new Error('no funds');
    const error = await t.run(rejection(t.consumer.transform(failAt(2n, cause))));
    expect(error).toMatchObject({ code: 'HANDLER_FAILED', cause, details: { offset: '2' } });
    expect(error.message).toMatch(/offset 2 of in\/0.*no funds.*deadLetter/);
    expect(await t.values('out')).toEqual([0, 1]);
    await t.finish(copy, {});
    expect(await t.values('out')).toEqual(numbers(5));
  });

  it('skips the retries of a non-retriable error, and puts its stack in the dead letter', async () => {
    const t = await startTransform(2);
    await t.finish(failAt(0n, new NonRetriableError('no')), { retry: {}, deadLetter });
    const [letter] = await t.records('dead');
    expect(String(letter?.header('highwater.dead-letter.stack'))).toContain('transform.test.ts');
    expect(t.client.stats()).toMatchObject({
      handlerRetries: 0,
      deadLetters: 1,
      recordsHandled: 1,
    });
  });

  it('shortens a dead letter that is too large for its topic', async () => {
    const t = await startTransform(2);
    await t.run(t.client.admin.alterTopic('dead', { 'max.message.bytes': '1KiB' }));
    await t.finish(failAt(1n, new Error('x'.repeat(2_000))), { deadLetter });
    expect([await t.values('out'), await t.values('dead')]).toEqual([[0], [1]]);
  });

  it('stops instead of dead-lettering every record when the output topic is missing', async () => {
    const t = await startTransform(2);
    const running = t.consumer.transform((_, tx) => tx.send({ topic: 'nowhere' }), { deadLetter });
    expect((await t.run(rejection(running))).code).toBe('UNKNOWN_TOPIC');
    expect(await t.values('dead')).toEqual([]);
  });

  it('holds no transaction open during a long retry delay, which a close ends', async () => {
    const t = await startTransform(3);
    const running = t.consumer.transform(failAt(1n), {
      retry: { initialDelayMs: '1h' },
      deadLetter,
    });
    await t.time.runUntil(() => t.client.stats().recordsHandled === 1, 10_000);
    await t.run(t.client.producer().send({ topic: 'out', value: '9' }));
    expect(await t.values('out')).toEqual([0, 9]);
    await t.time.complete(Promise.all([running, t.consumer.close()]), 500);
    expect(await t.values('dead')).toEqual([]);
  });

  it('runs as many handlers at once as its concurrency allows', async () => {
    const t = await startTransform(20);
    const running = { now: 0, most: 0 };
    await t.finish(
      async () => {
        running.most = Math.max(running.most, ++running.now);
        await t.pause(150);
        running.now--;
      },
      { concurrency: 6 },
    );
    expect(running.most).toBe(6);
  });

  it('gets past a slow record that makes the transaction of its predecessor time out', async () => {
    const t = await startTransform(2);
    await t.finish(
      async (record, tx) => {
        if (record.offset === 1n) await t.pause(3_000);
        copy(record, tx);
      },
      { producer: t.client.producer({ transactionTimeoutMs: '1s' }) },
    );
    expect(await t.values('out')).toEqual([0, 1]);
  });
});
