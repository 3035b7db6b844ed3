"""librdkafka consumers that commit automatically. See members.ts."""
import os
import sys
import threading

from confluent_kafka import Consumer, TopicPartition

brokers, topic = sys.argv[1:]
running = {}
to_assign = []


def report(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def reporter(event, name):
    return lambda _, partitions: [report(event, name, entry.partition) for entry in partitions]


def consume(name, consumer):
    while name in running:
        if to_assign:
            partition = to_assign.pop(0)
            consumer.incremental_assign([TopicPartition(topic, partition)])
            report("assigned", name, partition)
        message = consumer.poll(0.1)
        if message is None:
            continue
        if message.error() is None:
            report("record", name, message.value().decode())
        else:
            print(name, message.error(), file=sys.stderr)
    consumer.close()
    report("stopped", name)


def start(name, words, subscribes):
    config = dict(zip(words[::2], words[1::2]))
    consumer = running[name] = Consumer({"bootstrap.servers": brokers, "group.id": topic, **config})
    if subscribes:
        consumer.subscribe(
            [topic],
            on_assign=reporter("assigned", name),
            on_revoke=reporter("revoked", name),
            on_lost=reporter("lost", name),
        )
    threading.Thread(target=consume, args=(name, consumer), daemon=True).start()


threading.excepthook = lambda failure: report("failed", failure.exc_value)
for line in sys.stdin:
    command, name, *words = line.split()
    if command == "stop":
        del running[name]
    elif command == "assign":
        to_assign.append(int(words[0]))
    else:
        start(name, words, command == "subscribe")
