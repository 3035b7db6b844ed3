"""Aborts a batch that a frozen follower keeps from being acknowledged, then commits another."""

import os
import signal
import sys

from confluent_kafka import KafkaException, Producer

brokers, topic, follower = sys.argv[1:]
producer = Producer({
    "bootstrap.servers": brokers,
    "transactional.id": topic,
    "request.timeout.ms": 100,
    # The batch must be waiting for its retry when the transaction is aborted.
    "retry.backoff.ms": 2000,
    "retry.backoff.max.ms": 2000,
})
producer.init_transactions()
producer.begin_transaction()
producer.produce(topic, "acknowledged")
producer.flush()
os.kill(int(follower), signal.SIGSTOP)
producer.produce(topic, "unacknowledged")
producer.flush(0.7)
os.kill(int(follower), signal.SIGCONT)
producer.abort_transaction()

while True:
    try:
        producer.begin_transaction()
        producer.produce(topic, "committed")
        producer.commit_transaction()
        break
    except KafkaException as error:
        if not error.args[0].txn_requires_abort():
            raise
        producer.abort_transaction()
