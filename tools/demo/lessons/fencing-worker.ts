/** The lock holder of the fencing lesson. It runs as a process of its own, so that it can be frozen. */
import { connect } from '../../../client/index.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';

const [topic = '', ttl, ...brokers] = process.argv.slice(2);
process.once('disconnect', () => process.exit());
const hw = await connect({ brokers, clientId: 'worker-a', logger: false });
const producer = hw.producer();
const lock = await hw.lock(topic, { ttlMs: Number(ttl) });
const { name, token } = lock;
// Given the lock itself, the client would notice its expiry. The bare token leaves it to the broker.
const options = topic === 'guarded' ? { guard: { name, token } } : {};
const write = (invoice: number) =>
  producer.send({ topic, key: 'A', value: String(invoice) }, options);

await write(1);
await write(2);
if (lock.isHeld) {
  // The lesson freezes this process here, between the check and the write.
  process.send?.(String(token));
  await new Promise((resolve) => process.once('message', resolve));
  process.send?.(
    await write(3).then(
      () => 'accepted',
      (caught: unknown) => HighwaterError.from(caught).code,
    ),
  );
} else process.exit(1);
