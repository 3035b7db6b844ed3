/**
 * Copies the topic `input` to `output` with a group consumer and an idempotent producer. Each
 * record's `codec` header says how to compress its copy.
 */
import { Consumer, Producer, stringDeserializers, stringSerializers } from '@platformatic/kafka';

const options = {
  clientId: 'mirror',
  bootstrapBrokers: process.argv.slice(2),
  // The client's default of three retries may end before an election does.
  retries: 60,
  retryDelay: 500,
};
const producer = new Producer({ ...options, idempotent: true, serializers: stringSerializers });
const consumer = new Consumer({
  ...options,
  groupId: 'mirror',
  maxWaitTime: 100,
  autocommit: false,
  deserializers: stringDeserializers,
});

for await (const message of await consumer.consume({ topics: ['input'], mode: 'earliest' })) {
  const { key, value, timestamp, headers } = message;
  await producer.send({
    messages: [{ topic: 'output', key, value, timestamp, headers }],
    compression: headers.get('codec'),
  });
  await message.commit();
}
