/** A consumer process for the group failover test. It prints and commits each record. */
import { connect } from '../../../client/index.ts';

const [brokers = '', group = '', topic = '', name = ''] = process.argv.slice(2);
const client = await connect({ brokers: brokers.split(',') });
const print = (fields: readonly (string | number | bigint)[]): void => {
  process.stdout.write(`${[process.hrtime.bigint(), name, ...fields].join(' ')}\n`);
};
print(['joining']);
const consumer = client.consumer({
  group,
  topics: [topic],
  from: 'earliest',
  // A hung member is evicted after this timeout.
  sessionTimeoutMs: 4_000,
  onEvent: (event) => {
    if ('partitions' in event)
      print([event.kind, ...event.partitions.map(({ partition }) => partition)]);
  },
});
process.once('SIGTERM', () => {
  void consumer.close().then(() => client.close());
});
for await (const record of consumer) {
  print(['handled', record.partition, record.offset, String(record.key), record.text()]);
  // The commit fails if the partition was reassigned. Its new owner handles the record again.
  await consumer.commit(record).catch((error: Error) => print(['rejected', error.message]));
}
