import { describe, expect, it } from 'vitest';
import { codecs, defineQueue, defineTopic } from '../../client/index.ts';
import { readAll } from './support/records.ts';
import { simulatedNodes } from './support/simulated-nodes.ts';

const duration = (text: string) => Temporal.Duration.from(text);

describe('Temporal values', () => {
  it('set the timestamp of a record, and where a reader or a group starts', async () => {
    const { client, run, time } = await simulatedNodes(['broker,controller']);
    await run(client.ensure(['orders']));
    const ms = Math.floor(time.clock.wall());
    const instant = Temporal.Instant.fromEpochMilliseconds(ms + 1);
    const zoned = instant.add({ milliseconds: 1 }).toZonedDateTimeISO('Asia/Tokyo');
    const records = [new Date(ms), instant, zoned].map((timestamp) => ({
      topic: 'orders',
      timestamp,
    }));
    await run(client.producer().sendBatch(records));
    const from = { timestamp: instant };
    const read = await run(readAll(client, { topic: 'orders', from, follow: false }));
    expect(read.map(({ timestamp }) => timestamp)).toEqual([ms + 1, ms + 2]);
    const reset = client.groups.reset('g', { topic: 'orders', to: { timestamp: zoned } });
    expect(await run(reset)).toMatchObject([{ to: 2n }]);
  });

  it('set the durations of topics and queues, and delay jobs', async () => {
    const { client, run, time } = await simulatedNodes(['broker,controller']);
    const config = { 'retention.ms': duration('P1W1DT0.0004S') };
    const topic = defineTopic({ name: 'jobs', value: codecs.string(), config });
    const mail = defineQueue({ name: 'mail', topic, lockMs: duration('PT20S') });
    await run(client.ensure([mail], { timeoutMs: duration('PT5S') }));
    await run(client.ensure([mail]));
    const described = await run(client.admin.describeTopic('jobs'));
    expect(described.config['retention.ms']).toBe(8 * 86_400_000);
    const queue = client.queue(mail, { jobTimeoutMs: duration('PT1M') });
    const startMs = Math.floor(time.clock.wall());
    await run(queue.add('a', { delay: duration('PT2S') }));
    await run(
      queue.add('b', { deliverAt: Temporal.Instant.fromEpochMilliseconds(startMs + 4_000) }),
    );
    const seconds: number[] = [];
    await run(
      queue.run(() => {
        if (seconds.push(Math.round((time.clock.wall() - startMs) / 1_000)) === 2)
          void queue.close({ timeoutMs: duration('PT1S') });
      }),
    );
    expect(seconds).toEqual([2, 4]);
  });

  it('are refused if they name no fixed time or length', async () => {
    const { client } = await simulatedNodes(['broker,controller']);
    expect(() => client.producer({ deliveryTimeoutMs: duration('P1M') })).toThrow(
      /^deliveryTimeoutMs P1M: .* without months or years$/,
    );
    expect(() => client.producer({ deliveryTimeoutMs: Temporal.Now.instant() as never })).toThrow(
      /^deliveryTimeoutMs .*: expected milliseconds/,
    );
    const timestamp = Temporal.PlainDate.from('2027-01-01') as never;
    await expect(client.producer().send({ topic: 'orders', timestamp })).rejects.toThrow(
      /^timestamp 2027-01-01: expected a Date, a Temporal.Instant/,
    );
  });
});
