/** Many groups behind one address, each with a member that receives and commits every record. */

import { type Client, connect } from '../../../client/index.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import { until } from '../../../tools/testing/cluster-view.ts';
import { patienceMs, type ScaleCase } from './scale-case.ts';

/** One for each broker to lead. A consumer connects to each of its leaders, and all run in one process. */
const topics = ['a', 'b', 'c'];
const groupsPerClient = 40;

export const groups: ScaleCase = {
  unit: 'active groups',
  fullSize: 2_000,

  async load({ cluster, client, size }) {
    for (const name of topics) await client.admin.createTopic({ name, partitions: 1 });
    const producer = client.producer({ deliveryTimeoutMs: patienceMs });
    const clients: Client[] = [];
    const received = Array.from({ length: size }, () => new Set<string>());
    let failure: Error | undefined;
    let sent = 0;
    const expectAll = async (members: readonly Set<string>[]): Promise<void> => {
      await until(
        () => Promise.resolve(members.filter((values) => values.size < sent).length),
        (behind) => behind === 0 || failure !== undefined,
        'every group to receive every record',
        patienceMs,
      );
      if (failure !== undefined) throw failure;
    };
    const check = async (members = received): Promise<void> => {
      const value = String(sent++);
      await producer.sendBatch(topics.map((topic) => ({ topic, value })));
      await expectAll(members);
    };
    await check([]);
    for (let first = 0; first < size; first += groupsPerClient) {
      const service = await connect({ brokers: cluster.brokers, logger: false });
      clients.push(service);
      const members = received.slice(first, first + groupsPerClient);
      for (const [at, values] of members.entries())
        service
          .consumer({
            group: `group-${first + at}`,
            topics: topics.slice(at % 3, (at % 3) + 1),
            from: 'earliest',
          })
          .run((record) => void values.add(record.text()))
          .catch((error: Error) => (failure ??= error));
      await expectAll(members);
    }
    return { check, close: () => forEachConcurrent(clients, 4, (service) => service.close()) };
  },
};
