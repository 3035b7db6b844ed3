import { describe, expect, it } from 'vitest';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { readAll } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';
import { simulatedNodes } from '../support/simulated-nodes.ts';

const record = (value: string) => ({ topic: 'orders', value });

async function setUp() {
  const { time, client, run } = await simulatedNodes(['broker,controller']);
  await run(client.ensure(['orders']));
  const written = async () =>
    (await run(readAll(client, { topic: 'orders', to: 'latest' }))).map((each) => each.text());
  const pause = (ms: number) => sleep(time.clock, ms);
  return { client, run, producer: client.producer(), written, pause };
}

describe("a call inside a transaction's callback", () => {
  it('fails at once, with the fix, if it would wait for that transaction', async () => {
    const { client, run, producer, written } = await setUp();
    const nested = () => producer.transaction((tx) => tx.send(record('nested')));
    const calls: [() => Promise<unknown>, RegExp][] = [
      [nested, /^transaction\(\) was called inside a transaction.*pass on the callback's tx/],
      [() => client.producer().transaction(nested), /^transaction\(\) was called inside/],
      [() => producer.close(), /close the producer after transaction\(\) has resolved$/],
      [() => client.close(), /close the client after transaction\(\) has resolved$/],
    ];
    for (const [call, message] of calls) {
      const outer = producer.transaction(async (tx) => {
        await tx.send(record('outer'));
        await call();
      });
      const error = await run(rejection(outer));
      expect(error.code).toBe('INVALID_TRANSACTION_STATE');
      expect(error.message).toMatch(message);
    }
    await run(producer.transaction((tx) => tx.send(record('later'))));
    expect(await written()).toEqual(['later']);
  });

  it('may send and flush on the producer, and run a transaction on another', async () => {
    const { client, run, producer, written } = await setUp();
    await run(
      producer.transaction(async (tx) => {
        await tx.send(record('outer'));
        await producer.send(record('plain'));
        await producer.flush();
        await client.producer().transaction((inner) => inner.send(record('other')));
      }),
    );
    expect(await written()).toEqual(['outer', 'plain', 'other']);
  });

  it('is not confused with a concurrent call, or with one that outlives the callback', async () => {
    const { run, producer, written, pause } = await setUp();
    const transact = (value: string) =>
      producer.transaction(async (tx) => {
        await pause(1_000);
        await tx.send(record(value));
      });
    let outliving: Promise<void> | undefined;
    await run(producer.transaction(() => void (outliving = pause(500).then(() => transact('b')))));
    await run(Promise.all([transact('a'), outliving, pause(700).then(() => transact('c'))]));
    expect(await written()).toEqual(['a', 'b', 'c']);
  });

  it("fails a transform whose handler starts a transaction on the transform's producer", async () => {
    const { client, run, producer } = await setUp();
    await run(producer.send(record('v')));
    const consumer = client.consumer({ group: 'g', topics: ['orders'], from: 'earliest' });
    const running = consumer.transform(() => producer.transaction(() => undefined), { producer });
    expect((await run(rejection(running))).message).toContain('was called inside a transaction');
  });
});

it('a close that gives up on a handler warns, and names the fix', async () => {
  const { cluster, hw } = await ordersCluster();
  await cluster.run(hw.producer().send(record('v')));
  const consumer = hw.consumer({ group: 'g', topics: ['orders'], from: 'earliest' });
  await cluster.run(consumer.run(() => consumer.close().then(() => new Promise(() => undefined))));
  expect(cluster.warnings).toEqual([
    expect.stringMatching(/^HIGHWATER_CLOSE_TIMED_OUT: .*raise closeTimeoutMs/),
  ]);
});
