/** The public types of a test cluster, which `highwater-testing` and `highwater/testing` share. */

import type { SettingName } from '../../broker/config/node-settings.ts';
import type { AclSpec } from '../../client/admin/access-admin.ts';
import type { TopicConfig, TopicDefaults } from '../../proto/model/settings/topic-config.ts';
import type { BrokerDefaultName } from '../../proto/model/settings/topic-defaults.ts';
import type { ByteSize, Time } from '../../proto/model/settings/units.ts';
import type { WaitOptions } from './helpers/wait.ts';
import type { Network, NetworkDescription } from './network.ts';
import type { RequestFaults } from './requests/fault.ts';

export type { WaitOptions } from './helpers/wait.ts';
export type {
  Bandwidth,
  LinkEnd,
  Network,
  NetworkDescription,
  NetworkLink,
  NetworkPreset,
} from './network.ts';
export type {
  ErrorName,
  Fault,
  FaultHit,
  RequestFaults,
  RequestKind,
  RequestSelector,
} from './requests/fault.ts';

/** Options for `startCluster`. */
export interface ClusterOptions {
  /**
   * The number of nodes, each both a broker and a controller.
   * @defaultValue 3
   */
  readonly nodes?: number | undefined;
  /** Topics to create, by name or with their settings and records. */
  readonly topics?: readonly (string | TopicSetup)[] | undefined;
  /** Defaults for all topics under Kafka's names, such as `num.partitions` or `log.retention.ms`. */
  readonly topicDefaults?:
    | (TopicDefaults & { readonly [Name in BrokerDefaultName]?: string | number | boolean })
    | undefined;
  /**
   * What happens when a Kafka client asks for a missing topic. With `'like-kafka'`, the topic is
   * created, but that request fails with `UNKNOWN_TOPIC_OR_PARTITION`. With `'at-once'`, it succeeds.
   * @defaultValue 'like-kafka'
   */
  readonly autoCreateTopics?: 'like-kafka' | 'at-once' | 'off' | undefined;
  /** Passwords by user name, for PLAIN and SCRAM. Turns authentication on. */
  readonly users?: Readonly<Record<string, string>> | undefined;
  /** Accepts OAUTHBEARER tokens that have no signature, as the user in `sub`. Turns authentication on. */
  readonly unsignedTokens?: boolean | undefined;
  /** The rights of clients that have signed in. Without this option, they may do everything. */
  readonly acls?: readonly AclSetup[] | undefined;
  /** The client port of node 1, which must be free. The other nodes get the next ones. By default, any free ports. */
  readonly port?: number | undefined;
  /** Settings for every node, such as `{ 'session-ms': 600 }`. */
  readonly settings?: { readonly [Name in SettingName]?: string | number | boolean } | undefined;
  /**
   * The distances between the nodes and to the clients, such as `'regions'`. Without it there are
   * none, and only the links between nodes can be changed later.
   */
  readonly network?: NetworkDescription | undefined;
  /**
   * The size of each node's disk in memory, from 32 MiB. A node whose disk is full refuses records.
   * @defaultValue '512MiB'
   */
  readonly diskBytes?: ByteSize | undefined;
  /** Set this for a cluster that is meant to be idle at times. Others warn that they were not closed. */
  readonly longLived?: boolean | undefined;
}

/** A topic that a cluster starts with. A result of the client's `defineTopic` is one too. */
export interface TopicSetup {
  readonly name: string;
  /** @defaultValue `num.partitions`, or else 1 */
  readonly partitions?: number | undefined;
  /** @defaultValue `default.replication.factor`, or else one for each node, up to 3 */
  readonly replicationFactor?: number | undefined;
  /** Topic settings under Kafka's names. */
  readonly config?: TopicConfig | undefined;
  /** Records to write, in order. A string or a buffer is a record with only a value. */
  readonly records?: readonly (string | Uint8Array | RecordSetup)[] | undefined;
}

/** A record that a topic starts with. */
export interface RecordSetup {
  readonly key?: string | Uint8Array | null;
  readonly value?: string | Uint8Array | null;
  readonly headers?: Readonly<Record<string, string | Uint8Array | null>>;
  /** @defaultValue the key's partition, as in Kafka, or without a key each partition in turn */
  readonly partition?: number;
  /** @defaultValue the time at which the record is written */
  readonly timestamp?: Time;
}

/** An ACL that a cluster starts with. */
export interface AclSetup extends AclSpec {
  /** Forbids the operations instead of allowing them. */
  readonly deny?: boolean | undefined;
}

/** A record that a test has read. Text is decoded as UTF-8. */
export interface TopicRecord {
  readonly partition: number;
  readonly offset: number;
  /** Milliseconds since the Unix epoch. */
  readonly timestamp: number;
  readonly key: string | null;
  readonly value: string | null;
  /** If a name repeats, its last value. */
  readonly headers: Readonly<Record<string, string | null>>;
  readonly keyBytes: Buffer | null;
  readonly valueBytes: Buffer | null;
}

/** Selects the records of a topic. */
export interface ReadOptions extends WaitOptions {
  /** @defaultValue all partitions */
  readonly partition?: number | undefined;
  /** Leaves out the records for which this returns false. */
  readonly where?: ((record: TopicRecord) => boolean) | undefined;
  /**
   * `'uncommitted'` includes the records of open and aborted transactions.
   * @defaultValue 'committed'
   */
  readonly isolation?: 'committed' | 'uncommitted' | undefined;
}

/** Options for {@link Cluster.waitForGroup}. */
export interface GroupWaitOptions extends WaitOptions {
  /** Also waits until the group has exactly this many members. */
  readonly members?: number | undefined;
}

/** Options for moving a leader or a coordinator. */
export interface MoveOptions extends WaitOptions {
  /** @defaultValue the next replica that is in sync */
  readonly to?: number | undefined;
}

/** A group's name, or a transactional ID. */
export type CoordinatorKey = string | { readonly transactionalId: string };

/** A running test cluster. Nodes are numbered from 1. */
export interface Cluster extends AsyncDisposable {
  /** The `host:port` of each node, for Kafka's clients and Highwater's. */
  readonly brokers: string[];
  /** The HTTP address of each node, which serves its metrics and health checks. */
  readonly httpAddresses: readonly string[];
  /** Makes chosen requests fail, wait or lose their response. */
  readonly faults: RequestFaults;
  /** Changes, slows, cuts and resets links while the cluster runs. */
  readonly network: Network;

  /** Returns the records that a topic has now, ordered by partition and then by offset. */
  read(topic: string, options?: ReadOptions): Promise<TopicRecord[]>;
  /** Waits until a topic has at least `count` records, by default 1, and returns all that it has. */
  waitForRecords(topic: string, count?: number, options?: ReadOptions): Promise<TopicRecord[]>;
  /** Waits until a consumer group is stable, and has committed every record that it has to read. */
  waitForGroup(group: string, options?: GroupWaitOptions): Promise<void>;
  /**
   * Ends all faults, and gives the cluster the contents that it started with. Groups and queues whose
   * members are still connected go on, and their topics are emptied instead of being created again.
   */
  reset(options?: WaitOptions): Promise<void>;

  /** Returns the node that leads a partition, by default partition 0. It waits for an election. */
  leaderOf(topic: string, partition?: number, options?: WaitOptions): Promise<number>;
  /** Hands a partition, by default partition 0, to another replica. Returns the new leader. */
  moveLeader(topic: string, partition?: number, options?: MoveOptions): Promise<number>;
  /** Returns the node that coordinates a group or a transactional ID. */
  coordinatorOf(key: CoordinatorKey, options?: WaitOptions): Promise<number>;
  /** Hands a group or a transactional ID to another node, and returns that. */
  moveCoordinator(key: CoordinatorKey, options?: MoveOptions): Promise<number>;
  /** Rebalances a group by adding a member and removing it again. Resolves when the group is stable. */
  rebalance(group: string, options?: WaitOptions): Promise<void>;
  /**
   * Removes a member from a group, as if its session had timed out, and returns its member ID.
   * @param member - A member ID, instance ID or client ID. By default, the first member.
   */
  expelMember(group: string, member?: string, options?: WaitOptions): Promise<string>;

  /** Stops a node immediately, as in a crash. Its data is kept. */
  kill(node: number): Promise<void>;
  /** Stops a node without a word to the other nodes, and loses the writes that it had not flushed. */
  cutPower(node: number): Promise<void>;
  /** Stops a node and empties its disk. After `restart`, it copies its replicas from the others. */
  wipe(node: number): Promise<void>;
  /** Starts a node again, killing it first if it is running. */
  restart(node: number): Promise<void>;
  /** Suspends a node's timers and incoming traffic, like SIGSTOP. */
  pause(node: number): void;
  /** Resumes a paused node and delivers everything that was held back. */
  resume(node: number): void;
  /** Cuts and resets a node's links to the other nodes, and refuses its clients. */
  isolate(node: number): void;
  /** Reconnects an isolated node. */
  heal(node: number): void;
  /**
   * Adds `ms` to the delay of every link to a node. Pass 0 to remove it. Clients have links only in
   * a cluster that was started with a `network`.
   */
  slow(node: number, ms: number): void;
  /** False for a node that was stopped, or has failed. */
  isRunning(node: number): boolean;
  /** Resolves once the running nodes are ready and in sync, except paused or isolated ones. Rejects if a node has failed. */
  ready(options?: WaitOptions): Promise<void>;
  /** Stops every node and frees the ports. */
  close(): Promise<void>;
}
