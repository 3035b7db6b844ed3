"""The clients of the Kafka workload. Prints the events of kafka-audit.ts as JSON lines.

A line on standard input stops the producer. The end of the input stops the process.
"""

import json
import os
import random
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaException, Producer

brokers, topic, partitions, *protocols = sys.argv[1:]
common = {
    "bootstrap.servers": brokers,
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "SCRAM-SHA-256",
    "sasl.username": os.environ["KAFKA_USER"],
    "sasl.password": os.environ["KAFKA_PASSWORD"],
    # Shorter than many faults, so that requests are retried after they took effect.
    "socket.timeout.ms": 2000,
    "socket.connection.setup.timeout.ms": 3000,
    "reconnect.backoff.max.ms": 500,
    "log_level": 2,
}
output = threading.Lock()
stopping = threading.Event()


def emit(kind, **fields):
    with output:
        print(json.dumps({"kind": kind, **fields}), flush=True)


def describe(message):
    return {
        "partition": message.partition(),
        "offset": message.offset(),
        "value": int(message.value()),
    }


def low_priority_producer(settings):
    """An idempotent librdkafka producer spins while records queue behind an unanswered request.

    That would starve the nodes. Its threads inherit the priority of the thread that creates it.
    """
    with ThreadPoolExecutor(1, initializer=os.nice, initargs=(15,)) as thread:
        return thread.submit(Producer, settings).result()


def produce():
    def on_delivery(error, message):
        if error:
            raise KafkaException(error)
        emit("acknowledged", **describe(message))

    def on_statistics(text):
        connections = json.loads(text)["brokers"].values()
        emit("statistics", timeouts=sum(each["req_timeouts"] for each in connections))

    producer = low_priority_producer({
        **common,
        "enable.idempotence": True,
        # Retries never give up, so every record has to arrive.
        "message.timeout.ms": 0,
        "batch.num.messages": 50,
        "statistics.interval.ms": 1000,
        "stats_cb": on_statistics,
    })
    value = 0
    while not stopping.wait(0.02):
        for partition in range(int(partitions)):
            producer.produce(topic, str(value), partition=partition, on_delivery=on_delivery)
            value += 1
        producer.poll(0)
    producer.flush()
    emit("flushed")


def consume(protocol, member):
    """Joins the protocol's group for a while, then leaves it to cause a rebalance."""
    identity = {"group": protocol, "member": member}
    timing = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500}
    consumer = Consumer({
        **common,
        **(timing if protocol == "classic" else {}),
        "group.id": f"{topic}-{protocol}",
        "group.protocol": protocol,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "check.crcs": True,
    })

    def on_assign(_, assignment):
        for each in assignment:
            emit("assigned", **identity, partition=each.partition)

    consumer.subscribe([topic], on_assign=on_assign)
    leave_at = time.monotonic() + random.uniform(20, 90)
    while time.monotonic() < leave_at or stopping.is_set():
        message = consumer.poll(0.2)
        if message is None:
            continue
        if message.error():
            if message.error().fatal():
                raise KafkaException(message.error())
            print(f"kafka: group {protocol}: {message.error()}", file=sys.stderr)
            continue
        emit("read", **identity, **describe(message))
        if message.offset() % 50 == 0 and commit(consumer, message):
            emit("committed", **identity, **describe(message))
    consumer.close()


def commit(consumer, message):
    try:
        return consumer.commit(message, asynchronous=False)[0].error is None
    except KafkaException:
        return False


def keep_consuming(protocol, member):
    while True:
        consume(protocol, member)


def crash(failure):
    traceback.print_exception(failure.exc_type, failure.exc_value, failure.exc_traceback)
    os._exit(1)


threading.excepthook = crash
threading.Thread(target=produce).start()
for name in protocols:
    for number in range(2):
        threading.Thread(target=keep_consuming, args=(name, number)).start()
for _ in sys.stdin:
    stopping.set()
os._exit(0)
