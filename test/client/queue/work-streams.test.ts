import { describe, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import {
  deliveryService,
  type WorkResponse,
} from '../../../proto/generated/highwater/v1/delivery.ts';
import { partitionNumber, topicId } from '../../../proto/model/ids.ts';
import type { RpcConnector } from '../../../proto/runtime/rpc.ts';
import { acl, denial } from '../../support/acls.ts';
import { startQueue } from './queue-cluster.ts';
import { label, numbered } from './workers.ts';

/** Records the delivery calls. With `isOld`, the stream goes to a method that no broker has. */
function watch(connector: RpcConnector, calls: Set<string>, isOld: () => boolean): RpcConnector {
  const note = (path: string) => path.includes('Delivery') && calls.add(path.replace(/.*\//, ''));
  return {
    connect(...args) {
      const channel = connector.connect(...args);
      return {
        address: channel.address,
        receivedBytes: () => channel.receivedBytes(),
        close: () => channel.close(),
        unary(method, ...rest) {
          note(method.path);
          return channel.unary(method, ...rest);
        },
        stream(method, ...rest) {
          const isMissing = note(method.path) && isOld();
          return channel.stream(isMissing ? { ...method, path: '/a.B/C' } : method, ...rest);
        },
      };
    },
  };
}

describe('a worker', () => {
  it('uses unary calls with a broker that lacks the stream, until that is upgraded', async () => {
    const q = await startQueue();
    const runtime = q.cluster.clientRuntime('w');
    const calls = new Set<string>();
    let isOld = true;
    const connector = watch(runtime.connector, calls, () => isOld);
    const client = await q.run(openClient({ ...runtime, connector }, { brokers: q.addresses }));
    const seen: string[] = [];
    void client.queue('mail').run((job) => seen.push(label(job)));
    await q.send('a');
    await q.drained();
    expect([...calls]).toEqual(['Work', 'Receive', 'Acknowledge']);
    expect(client.context.counters.fetchRetries).toBe(0);

    isOld = false;
    q.cluster.rpc.disconnect('w', 'host-1');
    calls.clear();
    await q.send('b');
    await q.drained();
    expect([[...calls], seen]).toEqual([['Work'], ['a#1', 'b#1']]);
  });

  it.each(['read group mail', 'read topic jobs'])(
    'gets no more jobs on its open stream once it is denied to %s',
    { tags: 'slow' },
    async (right) => {
      const q = await startQueue({}, 1, { usesAcls: true });
      await q.run(q.client.admin.acls.alter({ add: [acl('all topic *'), acl('all group *')] }));
      const tenant = await q.run(
        openClient(q.cluster.clientRuntime('w'), { brokers: q.addresses, token: 'tenant' }),
      );
      const seen: string[] = [];
      const running = tenant.queue('mail').run((job) => seen.push(job.text()));
      const outcome = running.catch((caught: unknown) => caught);
      await q.send('before');
      await q.drained();
      await q.run(q.client.admin.acls.alter({ add: [denial(right)] }));
      await q.send('after');
      expect(await q.run(outcome)).toMatchObject({ code: 'PERMISSION_DENIED' });
      expect(seen).toEqual(['before']);
    },
  );
});

describe("a broker's side of the stream", () => {
  async function open() {
    const q = await startQueue();
    const jobs = await q.run(q.client.admin.describeTopic('jobs'));
    const responses: WorkResponse[] = [];
    const closed = Promise.withResolvers<unknown>();
    const stream = q.cluster
      .clientRuntime('w')
      .connector.connect(q.addresses[0] ?? '', 'fetch')
      .stream(deliveryService.work, {
        onMessage: (response) => responses.push(response),
        onClose: closed.resolve,
      });
    const receive = (requestId: number, queue = 'mail') => {
      const partitions = [{ topicId: topicId(jobs.topicId), partition: partitionNumber(0) }];
      const limits = { maxRecords: 1, maxBytes: 0, maxWaitMs: 1_000, lost: [] };
      const value = { queue, memberId: 'w', partitions, ...limits };
      stream.send({ requestId, call: { kind: 'receive', value } });
    };
    return { q, stream, responses, receive, closed: closed.promise };
  }

  it('fails one call without ending the others, and answers all before it ends', async () => {
    const { q, stream, responses, receive, closed } = await open();
    receive(1);
    receive(2, 'mial');
    stream.send({ requestId: 3, call: undefined });
    stream.end();
    expect(await q.run(closed)).toBeUndefined();
    expect(responses).toMatchObject([
      { requestId: 3, result: { kind: 'failure', value: { code: 'INVALID_REQUEST' } } },
      { requestId: 2, result: { kind: 'failure', value: { code: 'UNKNOWN_QUEUE' } } },
      { requestId: 1, result: { kind: 'receive' } },
    ]);
  });

  it('serves 16 calls at a time', async () => {
    const { q, responses, receive } = await open();
    for (const id of numbered(20)) receive(Number(id));
    await q.run(q.pause(1_500));
    expect(responses).toHaveLength(16);
    await q.run(q.pause(1_000));
    expect(responses).toHaveLength(20);
  });

  it('ends the streams of a client that leaves 128 MiB unread', { tags: 'slow' }, async () => {
    const q = await startQueue({ lockMs: 60_000 });
    const { topicId: id } = await q.run(q.client.admin.describeTopic('jobs'));
    await q.send(...Array<string>(3).fill('x'.repeat(1_000_000)));
    const partition = { topicId: topicId(id), partition: partitionNumber(0) };
    const limits = { maxRecords: 3, maxBytes: 2 ** 22, maxWaitMs: 0, delivery: 1 };
    // Reporting each delivery as lost gets the same jobs again.
    const lost = [{ ...partition, deliveries: [1] }];
    const value = { queue: 'mail', memberId: 'w', partitions: [partition], lost, ...limits };
    const channel = q.cluster.clientRuntime('w').connector.connect(q.addresses[0] ?? '', 'fetch');
    const closedWith: unknown[] = [];
    const streams = numbered(10).map(() =>
      channel.stream(deliveryService.work, {
        onMessage: () => undefined,
        onClose: (error) => closedWith.push(error?.code),
      }),
    );
    for (const stream of streams) {
      stream.pause();
      for (const requestId of numbered(15).map(Number)) {
        stream.send({ requestId, call: { kind: 'receive', value } });
        await q.run(q.pause(20));
      }
    }
    await q.send('other');
    expect((await q.take()).job.attempt).toBe(1);
    for (const stream of streams) stream.resume();
    await q.run(q.pause(1_000));
    expect(new Set(closedWith)).toEqual(new Set(['OVERLOADED']));
    expect(closedWith.length).toBeLessThan(streams.length);
  });
});
