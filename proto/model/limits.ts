/**
 * Every bound of the system, each with its reason. A queue without a bound here does not exist;
 * what happens when a bound is reached is said beside it.
 */
const KiB = 1024;
const MiB = 1024 * KiB;

export const limits = {
  /** Largest record batch a topic may allow; below gRPC's message limit with room for the header. */
  maxBatchBytes: 8 * MiB,
  /** A message to a client that allows no more: below 4 MiB, the default limit of foreign gRPC clients. */
  maxClientMessageBytes: 4 * MiB - 64 * KiB,
  /** Largest gRPC message a server takes; a larger one is MESSAGE_TOO_LARGE before it is buffered. */
  maxRpcMessageBytes: 16 * MiB,
  /** A message of this size waits for nothing more; smaller ones cost per message. */
  targetRpcMessageBytes: 512 * KiB,
  /**
   * Batches that wait already fill a message or a frame up to this: those of many partitions then pay for as
   * few messages as full batches do. More would leave the processor's cache between copy and checksum.
   */
  maxCoalescedBytes: 1 * MiB,
  /** HTTP/2 windows. Above about 3 MiB in both directions of one connection Node's http2 dead-locks. */
  rpcWindowBytes: 1 * MiB,
  /** Concurrent streams on one gRPC connection; more are refused by HTTP/2 itself. */
  maxRpcStreamsPerConnection: 256,
  /** Time that the messages of all callers take in a turn of the event loop; the rest waits for the next. */
  rpcTimeSliceMs: 25,
  /**
   * Memory of the unanswered unary requests of one connection; beyond it one that is not small is OVERLOADED. The
   * names of the topics that it watches may take as much again.
   */
  maxRpcConnectionRequestBytes: 64 * MiB,
  /** Updates of the metadata that one connection has not read; beyond it its streams wait, or are OVERLOADED. */
  maxConnectionUpdateBytes: 32 * MiB,
  /** A request that is small: taken whatever its connection holds. */
  maxRpcSmallRequestBytes: 1 * KiB,
  /** gRPC connections of one server; more are closed at once. */
  maxRpcConnections: 4096,
  /** Unsent bytes of one gRPC stream before `send` says to wait. */
  maxRpcStreamBufferBytes: 4 * MiB,
  /** Server-enforced deadline of a unary call that asked for none or for more. */
  maxRpcUnaryDeadlineMs: 120_000,
  /** How long a server may take to accept a stream before its caller gives up. */
  maxRpcOpenMs: 10_000,
  /** gRPC connections of one remote address; more are closed at once. */
  maxRpcConnectionsPerAddress: 1024,
  /** A TLS handshake that takes longer is ended: it holds one of the connections. */
  maxRpcHandshakeMs: 10_000,
  /** Silence on a gRPC connection after which it is probed, and how long the answer may take. */
  rpcKeepaliveMs: 10_000,
  rpcKeepaliveTimeoutMs: 5_000,
  /** A gRPC connection without a call is closed after so long. */
  maxRpcConnectionIdleMs: 600_000,
  /** Bytes of messages that a gRPC server has received in part or not yet handed over, all calls together. */
  maxRpcReceiveBytes: 128 * MiB,
  /** Calls for health of callers that are not known; above the number of connections, so that each may have one. */
  maxRpcUnauthenticatedCalls: 5120,
  /**
   * Calls that begin in one turn of the event loop on connections without a known caller. Beyond `all` of them
   * together, a connection that has begun more than `own` is closed: first who floods, then who does so from many.
   */
  maxRpcUnauthenticatedCallsPerTick: [
    { all: 512, own: 8 },
    { all: 1024, own: 1 },
  ],
  /** Bytes that a stranger's call may send, and inflate to. */
  maxRpcUnauthenticatedBytes: 1 * KiB,
  /** Bytes of answers that callers have not read, all calls together; beyond it who has left most of them is ended. */
  maxRpcUnreadResponseBytes: 128 * MiB,
  /** Bytes read from the disks and not sent; beyond it a stream reads a message at a time, and a fetch waits no more. */
  maxUnsentReadBytes: 64 * MiB,
  /**
   * Batches that wait for their acknowledgement, all producers together; beyond it streams of a connection that has
   * more than an equal share of this are not read.
   */
  pendingWritesPauseThreshold: 32_768,
  /** Beyond it, what such a connection still brings is OVERLOADED. Room for 200 messages to 1,000 partitions each. */
  maxPendingWrites: 262_144,
  /** Payload of one frame between nodes: a batch of the largest size and its neighbours. */
  maxLinkFrameBytes: 16 * MiB,
  /** Header of one frame between nodes. */
  maxLinkHeaderBytes: 1 * MiB,
  /** Partitions that one replication frame tells of: its header holds twice as many. More go into the next. */
  maxLinkFrameEntries: 5_000,
  /** Credit of one logical stream of a link: bytes in flight not yet consumed by the receiver. */
  linkStreamCreditBytes: 16 * MiB,
  /** Unsent bytes of one link over all streams; beyond it the link is closed as stuck. */
  maxLinkBufferBytes: 64 * MiB,
  /** Logical streams on one link; more are refused by closing the link. */
  maxLinkStreams: 64,
  /** Calls that wait for an answer on one stream of a link, at each side; more are OVERLOADED. */
  maxLinkRequests: 1024,
  /** Connections that one node accepts on its peer port; more are closed at once. */
  maxLinkConnections: 1024,
  /** Those of one remote address; more are closed at once. */
  maxLinkConnectionsPerAddress: 256,
  /** A connection that has not said hello by then is closed: port scanners and HTTP clients. */
  maxLinkHelloMs: 5_000,
  /** Elements of one repeated field in a message from outside; more is INVALID_REQUEST. */
  maxRepeatedElements: 20_000,
  /** Partitions that one stream of reads follows, and that a message about a group or a reader names. */
  maxReadPartitions: 100_000,
  /** Partitions that all streams of reads of one connection follow; the stream that asks for more is OVERLOADED. */
  maxConnectionReadPartitions: 200_000,
  /**
   * Groups of one partition of the internal topic, which has 16: its leader keeps them all in memory, and reads them
   * before it answers. One more is INVALID_REQUEST; those that the log has are read and go on, however many.
   */
  maxShardGroups: 5_000,
  /** Messages inside one message from outside, at all depths; more is INVALID_REQUEST. */
  maxNestedMessages: 400_000,
  /**
   * Texts, byte strings and numbers in lists inside one such message; more is INVALID_REQUEST. A field may come again
   * and again, and the last counts. Five for each nested message, or for each replica of a cluster.
   */
  maxMessageValues: 2_000_000,
  /** Texts in lists and keys of maps inside one such message that are too long to be hashed; more is INVALID_REQUEST. */
  maxMessageLongNames: 16,
  /** The id of a node. */
  maxNodeId: 2_147_483_647,
  /** Ids chosen by clients: group, member, client and request ids. */
  maxClientIdBytes: 255,
  /** Topic names, as Kafka's. */
  maxTopicNameBytes: 249,
  /** Replicas of a partition, while a reassignment runs the old and the new ones together. */
  maxReplicationFactor: 32,
  /** Partitions of one topic. */
  maxTopicPartitions: 100_000,
  /**
   * Partitions and replicas of all topics together; more are refused. The registration of a broker may be one
   * change with a record for each of its partitions, which has to stay below `quorumPendingBytesMax`; the snapshot
   * of a quorum has a bound too.
   */
  maxClusterPartitions: 120_000,
  maxClusterReplicas: 400_000,
  /** Partitions that one change may create: it is one entry of the quorum log. */
  maxChangePartitions: 10_000,
  /** Applied changes whose answers are remembered for a retry; the oldest is forgotten first. */
  maxRememberedRequests: 10_000,
  /** Answer kept for one applied change. */
  maxRememberedResponseBytes: 1024,
  /** Committed changes kept in memory for metadata streams; a subscriber further behind gets a snapshot. */
  maxMetadataHistoryBytes: 16 * MiB,
  /** Events kept by the flight recorder; the oldest is dropped first. */
  maxEventJournalBytes: 8 * MiB,
  /** Changes and reads of one controller that wait for the quorum; beyond it they are OVERLOADED. */
  maxQuorumPendingBytes: 16 * MiB,
  /** Memory of the clients' changes that a controller has not answered; beyond it a large one is OVERLOADED. */
  maxForwardedBytes: 32 * MiB,
  /** Records are decompressed to at most this many bytes per batch. */
  maxDecompressedBytes: 64 * MiB,
  /** And to at most this many times their compressed size. */
  maxDecompressionRatio: 1024,
  /** Batches of one producer in flight on one partition, as Kafka's (rule B6.5). */
  maxProducerInFlight: 5,
  /** Batches remembered per producer and partition to answer duplicates (rule B6.2). */
  producerBatchesRemembered: 5,
  /** How far ahead of the wall clock a record's timestamp may be. */
  maxTimestampAheadMs: 3_600_000,
} as const;
