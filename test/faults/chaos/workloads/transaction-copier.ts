/** Copies one topic to another exactly once, until it is killed. It reports each uncommitted write. */
import { isInDoubt } from '../../../../client/consumer/transform.ts';
import { connect } from '../../../../client/index.ts';
import { application } from '../logins.ts';

const [transactionalId = '', input = '', output = '', ...brokers] = process.argv.slice(2);
process.once('disconnect', () => process.exit());
const client = await connect({ brokers, connectTimeoutMs: 300_000, logger: false, ...application });
const producer = client.producer({
  transactionalId,
  transactionTimeoutMs: 5_000,
  deliveryTimeoutMs: 5_000,
});
for (;;) {
  await using consumer = client.consumer({
    group: 'copiers',
    topics: [input],
    from: 'earliest',
    sessionTimeoutMs: 3_000,
  });
  try {
    await consumer.transform(
      ({ value }, transaction) => {
        // A failed send aborts the transaction, which the transform retries.
        transaction.send({ topic: output, key: value, value }).then(
          () => process.send?.('written'),
          () => undefined,
        );
        if (Math.random() < 0.01) throw new Error('failed after sending');
      },
      { producer, concurrency: 4, retry: { retries: Infinity } },
    );
  } catch (caught) {
    if (!isInDoubt(caught)) throw caught;
  }
}
