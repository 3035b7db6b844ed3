"""Copies a topic exactly once with librdkafka. Prints the events of kafka-copiers.ts as JSON lines.

In each transaction it waits for a line on standard input. After any error it exits, to be restarted.
"""

import json
import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

brokers, source, target, protocol, name = sys.argv[1:]
TIMEOUT_S = 20
RESTART = 75
common = {
    "bootstrap.servers": brokers,
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "SCRAM-SHA-256",
    "sasl.username": os.environ["KAFKA_USER"],
    "sasl.password": os.environ["KAFKA_PASSWORD"],
    "socket.connection.setup.timeout.ms": 3000,
    "reconnect.backoff.max.ms": 500,
    "log_level": 0,
}
timing = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500}
consumer = Consumer({
    **common,
    **(timing if protocol == "classic" else {}),
    "group.id": target,
    "group.protocol": protocol,
    "max.poll.interval.ms": 6000,
    "socket.timeout.ms": 4000,
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
})
producer = Producer({
    **common,
    "transactional.id": name,
    # Longer than a disturbance, so that only the group can fence a zombie.
    "transaction.timeout.ms": 30000,
    "socket.timeout.ms": 4000,
})
calls = ThreadPoolExecutor(1)
batch = []


def emit(kind, **fields):
    print(json.dumps({"kind": kind, **fields}), flush=True)


def bounded(call, *args):
    """Enforces a timeout, since librdkafka can hang regardless of its own (issues 5456 and 5511)."""
    return calls.submit(call, *args).result(TIMEOUT_S)


def on_revoke(_, partitions):
    revoked = {each.partition for each in partitions}
    batch[:] = [message for message in batch if message.partition() not in revoked]


def fill_batch():
    batch.clear()
    until = time.monotonic() + 0.3
    while time.monotonic() < until:
        message = consumer.poll(0.1)
        if message is not None and message.error():
            raise KafkaException(message.error())
        if message is not None:
            batch.append(message)


def copy_batch():
    producer.begin_transaction()
    for message in batch:
        producer.produce(target, message.value(), partition=message.partition())
    bounded(producer.flush)
    emit("written", values=[int(message.value()) for message in batch])
    if not sys.stdin.readline():
        os._exit(0)
    ends = {message.partition(): message.offset() + 1 for message in batch}
    offsets = [TopicPartition(source, *end) for end in ends.items()]
    bounded(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata())
    bounded(producer.commit_transaction)
    emit("committed")


try:
    parent = os.getppid()
    bounded(producer.init_transactions)
    # Without cached metadata, a KIP-848 member can release a partition and then read it: see kafka-groups.md.
    consumer.list_topics(source, TIMEOUT_S)
    consumer.subscribe([source], on_revoke=on_revoke)
    while os.getppid() == parent:
        fill_batch()
        if batch:
            copy_batch()
except (KafkaException, TimeoutError) as error:
    emit("failed", reason=error.args[0].name() if error.args else "no result in time")
    # Leaving spares the group a session timeout. The alarm ends the process if that hangs too.
    signal.alarm(10)
    consumer.close()
os._exit(RESTART)
