"""Creates a topic, writes three records and reads them in a group. Arguments: BROKERS TOPIC."""

import sys

from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

brokers, topic = sys.argv[1:]
items = ["book", "lamp", "chair"]
config = {"bootstrap.servers": brokers}


def check_delivery(error, _message):
    if error is not None:
        raise KafkaException(error)


admin = AdminClient(config)
admin.create_topics([NewTopic(topic, num_partitions=3)])[topic].result()

# With murmur2, a key goes to the same partition as from Java or from Highwater's own client.
producer = Producer({**config, "enable.idempotence": True, "partitioner": "murmur2_random"})
for item in items:
    producer.produce(topic, key="customer-7", value=item, on_delivery=check_delivery)
producer.flush()

consumer = Consumer(
    {
        **config,
        "group.id": f"{topic}-billing",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    }
)
consumer.subscribe([topic])
for message in consumer.consume(len(items)):
    if message.error() is not None:
        raise KafkaException(message.error())
    print(f"{message.key().decode()}: {message.value().decode()}")
consumer.commit(asynchronous=False)
consumer.close()
