/** Creates a topic, writes three records and reads them in a group. Arguments: BROKERS TOPIC. */
import kafkajs from 'kafkajs';

const [brokers = '127.0.0.1:9092', topic = 'orders'] = process.argv.slice(2);
const items = ['book', 'lamp', 'chair'];
const kafka = new kafkajs.Kafka({ brokers: brokers.split(','), logLevel: kafkajs.logLevel.WARN });

const admin = kafka.admin();
await admin.connect();
await admin.createTopics({ topics: [{ topic, numPartitions: 3 }] });
await admin.disconnect();

const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
await producer.connect();
await producer.send({ topic, messages: items.map((value) => ({ key: 'customer-7', value })) });
await producer.disconnect();

const consumer = kafka.consumer({ groupId: `${topic}-billing`, maxWaitTimeInMs: 500 });
await consumer.connect();
await consumer.subscribe({ topic, fromBeginning: true });
let read = 0;
await consumer.run({
  eachMessage: async ({ message }) => {
    console.log(`${message.key?.toString()}: ${message.value?.toString()}`);
    // Not awaited, because disconnecting waits for this handler and then commits.
    if (++read === items.length) void consumer.disconnect();
  },
});
