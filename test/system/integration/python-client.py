"""Creates a topic, produces plain records and fetches them using only grpcio and the .proto files.

Arguments: the directory of generated stubs, and a broker address."""

import struct
import sys
import time

sys.path.insert(0, sys.argv[1])

import grpc
from highwater.v1 import admin_pb2, admin_pb2_grpc, common_pb2
from highwater.v1 import metadata_pb2, metadata_pb2_grpc
from highwater.v1 import fetch_pb2, fetch_pb2_grpc, produce_pb2, produce_pb2_grpc

TOPIC = "from-python"


def varint(data, at):
    """Decodes a zigzag varint. Returns the value and the next position."""
    value = shift = 0
    while True:
        byte = data[at]
        at += 1
        value |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            return (value >> 1) ^ -(value & 1), at


def field(data, at):
    """Decodes length-prefixed bytes. A length of -1 means None."""
    length, at = varint(data, at)
    return (None, at) if length < 0 else (data[at : at + length], at + length)


def records(data):
    """Yields (offset, key, value, headers) from uncompressed Kafka v2 batches."""
    at = 0
    while at < len(data):
        base, length = struct.unpack_from(">qi", data, at)
        (count,) = struct.unpack_from(">i", data, at + 57)
        position = at + 61
        for _ in range(count):
            _, position = varint(data, position)
            position += 1
            _, position = varint(data, position)
            delta, position = varint(data, position)
            key, position = field(data, position)
            value, position = field(data, position)
            header_count, position = varint(data, position)
            headers = {}
            for _ in range(header_count):
                name, position = field(data, position)
                headers[name.decode()], position = field(data, position)
            yield base + delta, key, value, headers
        at += 12 + length


with grpc.insecure_channel(sys.argv[2], [("grpc.enable_http_proxy", 0)]) as channel:
    created = admin_pb2_grpc.AdminServiceStub(channel).CreateTopic(
        admin_pb2.CreateTopicRequest(name=TOPIC, partitions=1, replication_factor=3), timeout=10
    )
    # Brokers serve metadata from a local cache; min_revision waits for it to catch up.
    metadata = metadata_pb2_grpc.MetadataServiceStub(channel)
    revision = created.revision
    while True:
        request = metadata_pb2.GetMetadataRequest(topics=[TOPIC], min_revision=revision)
        view = metadata.GetMetadata(request, timeout=10)
        partition = view.topics[0].partitions[0]
        if partition.HasField("leader"):
            break
        time.sleep(0.02)
    leader = next(broker for broker in view.brokers if broker.node_id == partition.leader)

with grpc.insecure_channel(f"{leader.host}:{leader.port}", [("grpc.enable_http_proxy", 0)]) as channel:
    plain = [
        produce_pb2.PlainRecord(
            key=f"k{number}".encode(),
            value=f"value {number}".encode(),
            headers=[produce_pb2.RecordHeader(key="language", value=b"python")],
        )
        for number in range(3)
    ]
    write = produce_pb2.PartitionWrite(topic=TOPIC, partition=0, records=plain)
    # The leader may learn of the topic slightly later than the bootstrap broker.
    reached = metadata_pb2.GetMetadataRequest(topics=[TOPIC], min_revision=view.revision)
    metadata_pb2_grpc.MetadataServiceStub(channel).GetMetadata(reached, timeout=10)
    producer = produce_pb2_grpc.ProduceServiceStub(channel)
    request = produce_pb2.ProduceRequest(acks=common_pb2.ACKS_ALL, partitions=[write])
    while True:
        outcome = producer.Produce(request, timeout=10).partitions[0]
        if outcome.failure.code != "LEADER_NOT_AVAILABLE":
            break
        time.sleep(0.02)
    print("written", outcome.receipt.base_offset, outcome.receipt.last_offset, outcome.failure.code)

    read = fetch_pb2.PartitionRead(topic=TOPIC, partition=0, offset=0)
    response = fetch_pb2_grpc.FetchServiceStub(channel).Fetch(
        fetch_pb2.FetchRequest(partitions=[read], max_wait_ms=1000, max_bytes=1 << 20), timeout=10
    )
    for offset, key, value, headers in records(response.batches):
        print("read", offset, key.decode(), value.decode(), headers["language"].decode())

    try:
        admin_pb2_grpc.AdminServiceStub(channel).DescribeTopic(
            admin_pb2.DescribeTopicRequest(name="nowhere"), timeout=10
        )
    except grpc.RpcError as error:
        print("rejected", error.code().name)
