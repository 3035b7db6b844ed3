"""Uses librdkafka against a cluster, and prints what it saw as JSON. Run by settings.test.ts."""
import json
import sys

import sentry_kafka_schemas
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ConfigResource, ConfigSource, NewTopic

brokers, task, *arguments = sys.argv[1:]
highwater = AdminClient({"bootstrap.servers": brokers})


def create(admin, name, config, partitions=1):
    admin.create_topics([NewTopic(name, partitions, config=config)])[name].result()


def describe(admin, name):
    resource = ConfigResource("topic", name)
    return admin.describe_configs([resource])[resource].result().values()


def round_trip(name, config, partitions=1):
    create(highwater, name, config, partitions)
    own = ConfigSource.DYNAMIC_TOPIC_CONFIG.value
    read = {entry.name: entry.value for entry in describe(highwater, name) if entry.source == own}
    return {"name": name, "given": config, "read": read}


def sentry():
    for name in sentry_kafka_schemas.list_topics():
        topic = sentry_kafka_schemas.get_topic(name)
        yield round_trip(name, topic["topic_creation_config"], topic.get("enforced_partition_count") or 1)


def copy(source, name):
    kafka = AdminClient({"bootstrap.servers": source})
    yield round_trip(name, {entry.name: entry.value for entry in describe(kafka, name)})


def keyless():
    create(highwater, "table", {"cleanup.policy": "compact"})
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"]:
        producer = Producer({"bootstrap.servers": brokers, "compression.type": codec, "enable.idempotence": True})
        errors = []
        for key in ["before", None, "after"]:
            producer.produce("table", "v" * 1000, key, on_delivery=lambda error, _: errors.append(error))
            producer.flush(60)
        yield [error.name() if error else "ok" for error in errors]


print(json.dumps(list({"sentry": sentry, "copy": copy, "keyless": keyless}[task](*arguments))))
