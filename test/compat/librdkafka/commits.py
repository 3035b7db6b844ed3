"""Commits offsets in two unusual ways. Usage: commits.py BOOTSTRAP CASE. Prints the outcome as JSON."""
import json
import sys
import time
import uuid

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

common = {"bootstrap.servers": sys.argv[1]}
group = uuid.uuid4().hex
inputs, outputs = f"{group}-in", f"{group}-out"
admin = AdminClient(common)
for created in admin.create_topics([NewTopic(inputs, 1), NewTopic(outputs, 1)]).values():
    created.result()


def consumer(settings):
    defaults = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    return Consumer({**common, **defaults, **settings})


def copy_inputs(name, max_poll_ms):
    """Copies ten records in a transaction, and returns the function that ends it."""
    producer = Producer({**common, "transactional.id": f"{group}-{name}", "transaction.timeout.ms": 300000})
    producer.init_transactions()
    member = consumer({"session.timeout.ms": 6000, "max.poll.interval.ms": max_poll_ms})
    member.subscribe([inputs])
    producer.begin_transaction()
    for record in member.consume(10, 120):
        producer.produce(outputs, record.value())
    producer.flush()

    def end():
        try:
            producer.send_offsets_to_transaction([TopicPartition(inputs, 0, 10)], member.consumer_group_metadata())
            producer.commit_transaction()
            return "committed"
        except KafkaException as error:
            producer.abort_transaction()
            return error.args[0].name()

    return end


def evicted():
    """A member outlasts max.poll.interval.ms in a transaction, and another takes over its records."""
    producer = Producer(common)
    for number in range(10):
        producer.produce(inputs, str(number))
    producer.flush()
    end_slow = copy_inputs("slow", 6000)
    while admin.describe_consumer_groups([group])[group].result().members:
        time.sleep(0.2)
    end_successor = copy_inputs("successor", 300000)
    outcome = {"successor": end_successor(), "slow": end_slow(), "outputs": 0}
    producer.produce(outputs, "end")
    producer.flush()
    reader = consumer({"isolation.level": "read_committed"})
    reader.assign([TopicPartition(outputs, 0, 0)])
    while reader.poll(120).value() != b"end":
        outcome["outputs"] += 1
    return outcome


def assigned():
    """A KIP-848 consumer commits without ever joining its group."""
    member = consumer({"group.protocol": "consumer"})
    member.assign([TopicPartition(inputs, 0, 0)])
    member.commit(offsets=[TopicPartition(inputs, 0, 7)], asynchronous=False)
    return {"offset": member.committed([TopicPartition(inputs, 0)])[0].offset}


print(json.dumps({"evicted": evicted, "assigned": assigned}[sys.argv[2]]()))
