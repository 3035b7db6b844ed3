/** System-wide limits, with the reason for each and what happens when it is reached. */
const KiB = 1024;
const MiB = 1024 * KiB;

export const limits = {
  // Message sizes

  /** The largest record batch that a topic can allow. It must fit in one gRPC message. */
  maxBatchBytes: 10 * MiB,
  /** The largest batch that a coordinator writes to its internal topic. */
  maxCoordinatorBatchBytes: 8 * MiB,
  /** The largest request that a broker forwards to a partition's leader. */
  maxForwardedRequestBytes: 8 * MiB,
  /** Default size limit of a message to a client. Stock gRPC clients accept up to 4 MiB. */
  maxClientMessageBytes: 4 * MiB - 64 * KiB,
  /** The server rejects a larger gRPC message before buffering it. */
  maxRpcMessageBytes: 16 * MiB,
  /**
   * A message of this size is sent without waiting for more data. Smaller ones are less efficient.
   */
  targetRpcMessageBytes: 512 * KiB,
  /**
   * Queued batches are coalesced into messages or frames of up to this size, so many small batches
   * cost as few messages as full ones. More would leave the CPU cache between copy and checksum.
   */
  maxCoalescedBytes: 1 * MiB,

  // gRPC connections and calls. Their times, and those of Kafka connections, are fixed because most
  // apply before anything is measured. Each leaves room for over ten round trips of 300 ms.

  /** The initial HTTP/2 receive window of a connection and of each of its streams. */
  rpcWindowBytes: 1 * MiB,
  /**
   * A window follows the bandwidth-delay product up to this size, but only in one direction of a
   * connection between two Node processes. Before 26.10, Node's http2 stops reading while a write is
   * blocked, so two peers deadlock if each may send more than the kernel's socket buffers hold.
   */
  maxRpcWindowBytes: 32 * MiB,
  /** Concurrent streams per gRPC connection. HTTP/2 itself rejects more. */
  maxRpcStreamsPerConnection: 256,
  /** Time spent on clients and background work per event-loop tick. The rest waits for the next tick. */
  tickBudgetMs: 25,
  /** One principal's part of that time while other principals are active. */
  contendedShareMs: 5,
  /**
   * Memory of the in-flight unary requests of one connection. Above this, all but small requests
   * fail with OVERLOADED.
   */
  maxRpcConnectionRequestBytes: 64 * MiB,
  /**
   * Unread metadata updates per connection. Above this, its streams wait or fail with OVERLOADED.
   */
  maxConnectionUpdateBytes: 32 * MiB,
  /** Requests up to this size are exempt from the per-connection memory limit. */
  maxRpcSmallRequestBytes: 1 * KiB,
  /** A connection that has not signed in is closed after this time, on every port. */
  maxSignInMs: 20_000,
  /** Memory of all in-flight unary requests. Above this, only principals that use little may add more. */
  maxRpcRequestBytes: 256 * MiB,
  /**
   * Open calls on all connections, or more with a heap above 1 GiB. Above this, only principals that
   * have few may start more.
   */
  maxRpcCalls: 32_768,
  /** Administrative streams that a broker serves although its session pool has no room for them. */
  maxReservedStreams: 64,
  /** Unsent bytes per gRPC stream at which `send` signals backpressure. */
  maxRpcStreamBufferBytes: 4 * MiB,
  /** The server caps the deadline of a unary call at this value, and uses it as the default. */
  maxRpcUnaryTimeoutMs: 120_000,
  /** How long a client waits for the server to accept a stream. */
  maxRpcOpenMs: 10_000,
  /**
   * Connections from one address that have not signed in yet, plus one for each that has. Above this,
   * the oldest is closed.
   */
  maxSigningInPerAddress: 1024,
  /** Time for a new connection to finish its TLS handshake or, in plaintext, to begin HTTP/2. */
  maxRpcHandshakeMs: 10_000,
  /**
   * The interval between keepalive pings, and how long to wait for each acknowledgement. On a slow
   * link the window shrinks, so that a ping does not wait that long behind data.
   */
  rpcKeepaliveMs: 10_000,
  rpcKeepaliveTimeoutMs: 5_000,
  /** A client connection without calls or requests is closed after this time. */
  maxRpcConnectionIdleMs: 600_000,
  /**
   * Bytes of partial or undelivered request messages across all calls of a server, including what
   * paused streams have received beyond their initial window. Windows may grow by half of it in all.
   */
  maxRpcReceiveBytes: 128 * MiB,
  /**
   * Bytes that paused streams have received within their initial windows. Flow control cannot hold
   * these back, so above this the server cancels calls on the connection with the most.
   */
  maxRpcBacklogBytes: 256 * MiB,
  /** Open health calls by unauthenticated clients. Above this, the address with the most loses one. */
  maxRpcUnauthenticatedCalls: 5120,
  /**
   * Flood thresholds for calls that unauthenticated connections start in one event-loop tick. Once
   * there are more than `total`, a connection that started more than `perConnection` is closed. The
   * first tier stops a few flooding connections, the second a flood spread over many.
   */
  maxRpcUnauthenticatedCallsPerTick: [
    { total: 512, perConnection: 8 },
    { total: 1024, perConnection: 1 },
  ],
  /** The same thresholds for the connections of each principal. */
  maxRpcPrincipalCallsPerTick: [
    { total: 1024, perConnection: 64 },
    { total: 2048, perConnection: 4 },
  ],
  /** The same for each principal's data frames of under 1 KiB. The first total takes about 200 ms to read. */
  maxRpcSmallFramesPerTick: [
    { total: 65_536, perConnection: 1_024 },
    { total: 131_072, perConnection: 64 },
  ],
  /** Bytes that an unauthenticated call may send, before and after decompression. */
  maxRpcUnauthenticatedBytes: 1 * KiB,
  /**
   * Unread response bytes across all calls. Above this, the server cancels calls on the connection
   * with the largest backlog.
   */
  maxRpcUnreadResponseBytes: 128 * MiB,

  // Kafka connections. They share the connection counts, message size and memory limits above.

  /**
   * List elements in a request. Each can block the event loop for 30 µs. Clients never split a request,
   * so the limit grows with the cluster: one request can list every partition, each under its own topic.
   */
  maxKafkaRequestElements: { base: 25_000, perPartition: 2 },
  /** Replaces that base where tools list every group, or every replica of a plan, in one request. */
  maxKafkaBulkRequestElements: 80_000,
  /** The size of a produce request, as in Kafka. Other requests have `maxRpcMessageBytes`. */
  maxKafkaProduceBytes: 100 * MiB,
  /** Memory of all produce requests over `maxRpcMessageBytes`. Further ones wait in their sockets. */
  maxKafkaLargeRequestsBytes: 128 * MiB,
  /** While such requests wait, one that arrives too slowly to complete in this time is dropped. */
  maxKafkaContendedTransferMs: 30_000,
  /**
   * Produce requests in flight per connection, and their bytes. Above either, reading pauses. Only
   * those that have arrived count, so a long link does not use them up.
   */
  maxKafkaPipelinedRequests: 1024,
  maxKafkaPipelinedBytes: 16 * MiB,
  /** Unread response bytes per connection. Above this, its next request waits. */
  maxKafkaUnreadBytes: 1 * MiB,
  /** A connection that takes longer to send one request or read one response is closed. */
  maxKafkaTransferMs: 60_000,
  /** The size of a request before authentication. A larger one closes the connection. */
  maxKafkaUnauthenticatedBytes: 16 * KiB,
  /** A connection that must authenticate is closed if it has not done so within this time. */
  maxKafkaAuthenticationMs: 10_000,

  // Produce and fetch

  /**
   * Bytes read from disk but not yet sent. Above this, a fetch stream reads one message at a time
   * and a unary fetch stops waiting for more data.
   */
  maxUnsentReadBytes: 64 * MiB,
  /**
   * Batches awaiting acknowledgement across all producers. Above this, the broker pauses the
   * streams of connections that have more than an equal share.
   */
  pendingWritesPauseThreshold: 32_768,
  /**
   * Above this, further writes from those connections fail with OVERLOADED. Sized for 200 requests
   * of 1,000 partitions each.
   */
  maxPendingWrites: 262_144,
  /**
   * Produce requests that wait for a compressed batch to be validated. Above this, or above half of it
   * on one connection, further ones fail with OVERLOADED.
   */
  maxUnvalidatedBytes: 256 * MiB,
  /** How long such a request may wait. Its remaining batches then fail with OVERLOADED. */
  maxValidationWaitMs: 30_000,
  /** Memory of requests in flight to other leaders. Above this, forwarding fails with OVERLOADED. */
  maxLeaderForwardBytes: 32 * MiB,
  /** Fetched batches waiting to be decoded into plain records. More fail with OVERLOADED. */
  maxUndecodedBytes: 64 * MiB,
  /** Plain records per fetch response. The client continues from the next offset. */
  maxPlainFetchRecords: 10_000,
  /** Memory of the writes that wait for verification on a node. Further ones fail with OVERLOADED. */
  maxUnverifiedWriteBytes: 128 * MiB,

  // Locks

  /** The range of a lock's TTL. A shorter one would not survive an ordinary pause. */
  minLockTtlMs: 1_000,
  maxLockTtlMs: 3_600_000,
  /** The value that a lock's holder shows to watchers. */
  maxLockValueBytes: 1 * KiB,
  /** Waiters per lock. Further ones fail with LOCK_LIMIT_EXCEEDED. */
  maxLockWaiters: 1_000,
  /** Locks in one renewal request or one page of a listing. */
  maxLocksPerMessage: 1_000,

  // Peer links

  /** Payload of one frame between nodes. Fits a maximum-size batch plus coalesced ones. */
  maxLinkFrameBytes: 16 * MiB,
  /** Header of one frame between nodes. */
  maxLinkHeaderBytes: 1 * MiB,
  /**
   * Partitions per replication frame; the rest go in the next. The header could fit twice as many.
   */
  maxLinkFrameEntries: 5_000,
  /**
   * Flow-control credit per link stream: bytes sent but not yet consumed by the receiver. It does
   * not grow with distance, because it is the only bound on what each peer can make a node hold, and
   * three quarters of it in flight is already three times what Linux's default socket buffers allow.
   * That is 150 MB/s at 80 ms, and 40 MB/s at 300 ms.
   */
  linkStreamCreditBytes: 16 * MiB,
  /**
   * Unsent bytes across all streams of a link. Above this, the link is considered stuck and closed.
   */
  maxLinkBufferBytes: 64 * MiB,
  /** Logical streams per link. Opening more closes the link. */
  maxLinkStreams: 64,
  /** In-flight requests per link stream, on each side. Further requests fail with OVERLOADED. */
  maxLinkRequests: 1024,
  /** Connections on a node's peer port. */
  maxLinkConnections: 1024,
  /** Peer-port connections per remote address. */
  maxLinkConnectionsPerAddress: 256,
  /** Handshake timeout on the peer port. It disconnects port scanners and stray HTTP clients. */
  maxLinkHelloMs: 5_000,

  // Request contents

  /** Elements per repeated field of a decoded message. More fails with INVALID_REQUEST. */
  maxRepeatedElements: 20_000,
  /** Elements in all lists of a client's gRPC request. More fails with INVALID_REQUEST. */
  maxRpcRequestElements: 150_000,
  /** Partitions per fetch stream, and per message that lists those of a group or reader. */
  maxReadPartitions: 100_000,
  /** Partitions and groups in one transaction. */
  maxTransactionParticipants: 10_000,
  /** The batch header stores the producer epoch as a signed 16-bit integer. */
  maxProducerEpoch: 32_767,
  /** Nested messages in one decoded message, at any depth. More fails with INVALID_REQUEST. */
  maxNestedMessages: 400_000,
  /**
   * Strings, byte fields and list elements in one decoded message, counting every repetition of a
   * field. More fails with INVALID_REQUEST. Allows five per nested message or cluster replica.
   */
  maxMessageValues: 2_000_000,
  /**
   * Characters of a name in a client's request, which is any string that its schema does not mark as
   * text. It is checked while decoding, because names are hashed, authorized and logged, often once
   * per partition. Most kinds of name have a lower limit, with an error code of their own.
   */
  maxRequestNameLength: 1_024,
  maxNodeId: 2_147_483_647,
  /** The longest DNS name, so that any host name can name a machine. */
  maxMachineNameLength: 253,
  /** Broker processes under one supervisor. */
  maxShards: 64,
  /** Length of IDs chosen by clients: group, member, client and request IDs. */
  maxClientIdBytes: 255,
  /** ACLs in a cluster. Users and quotas each have the same limit. */
  maxAccessEntries: 20_000,
  /** The longest string that Kafka's protocol can carry, and therefore the longest setting. */
  maxKafkaStringBytes: 32_767,
  /** Kafka's protocol and the batch header have a signed 32-bit integer for it. */
  maxLeaderEpoch: 2_147_483_647,
  /** The same as in Kafka. */
  maxTopicNameBytes: 249,

  // Cluster size and controller

  /** Replicas per partition, counting both old and new replicas during a reassignment. */
  maxReplicationFactor: 32,
  maxTopicPartitions: 100_000,
  /**
   * Partitions and replicas across all topics. A broker registration can be a single change with
   * one record per partition, which must fit in `maxQuorumPendingBytes`. The size of a quorum
   * snapshot is limited too.
   */
  maxClusterPartitions: 120_000,
  /** Maximum size of a topic's settings per partition, which keeps metadata snapshots bounded. */
  maxSettingBytesPerPartition: 2048,
  maxClusterReplicas: 400_000,
  /** Partitions that one change may create: it is one entry of the quorum log. */
  maxChangePartitions: 10_000,
  /**
   * Applied changes whose responses are kept to deduplicate retries. The oldest is evicted first.
   */
  maxRememberedRequests: 10_000,
  /** Size of one such response. */
  maxRememberedResponseBytes: 1024,
  /**
   * Recent changes kept in memory for metadata streams. A subscriber further behind gets a
   * snapshot.
   */
  maxMetadataHistoryBytes: 16 * MiB,
  /** Size of the event journal. The oldest events are dropped first. */
  maxEventJournalBytes: 8 * MiB,
  /** Changes and reads waiting for the quorum on a controller. More fail with OVERLOADED. */
  maxQuorumPendingBytes: 16 * MiB,
  /**
   * Memory of in-flight client changes on a controller. Above this, large ones fail with
   * OVERLOADED.
   */
  maxForwardedBytes: 32 * MiB,

  // Records and producers

  /** Decompressed size of one batch. */
  maxDecompressedBytes: 64 * MiB,
  /** Decompressed size of a batch divided by its compressed size. */
  maxDecompressionRatio: 1024,
  /** In-flight batches per producer and partition, the same as in Kafka (rule five-batches-in-flight). */
  maxProducerInFlight: 5,
  /** Batches remembered per producer and partition to detect duplicates (rule remember-five-batches). */
  producerBatchesRemembered: 5,
  /** How far ahead of the wall clock a record's timestamp may be, unless its topic says otherwise. */
  maxTimestampAheadMs: 3_600_000,
} as const;
