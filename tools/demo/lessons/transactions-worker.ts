/** The processor of the transactions lesson. It runs as a process of its own, so that it can be killed. */
import { connect, type ReadRecord, type Transaction } from '../../../client/index.ts';

const [ledger = '', haltAt, ...brokers] = process.argv.slice(2);
process.once('disconnect', () => process.exit());
const hw = await connect({ brokers, logger: false });
const consumer = hw.consumer({
  group: ledger,
  topics: ['transfers'],
  from: 'earliest',
  autoCommit: false,
  sessionTimeoutMs: 3_000,
});

async function book(transfer: ReadRecord, writer: Pick<Transaction, 'send'>): Promise<void> {
  const entry = { topic: ledger, key: transfer.key };
  await writer.send({ ...entry, partition: 0, value: `-${transfer.text()}` });
  if (String(transfer.key) === haltAt) {
    // The lesson kills this process here, between the debit and the credit.
    process.send?.('debited');
    await new Promise((resolve) => process.once('message', resolve));
  }
  await writer.send({ ...entry, partition: 1, value: transfer.text() });
}

if (ledger === 'transactional') {
  const producer = hw.producer({ transactionalId: 'teller' });
  await consumer.transform(book, { producer, maxRecords: 1 });
} else {
  const producer = hw.producer();
  for await (const transfer of consumer) {
    await book(transfer, producer);
    await consumer.commit(transfer);
  }
}
