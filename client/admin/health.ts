/** Judges the health of a cluster. Only metadata that the quorum has just confirmed counts. */

import {
  adminService,
  type BackupStatus,
  type DescribeNodeResponse,
  type HoldingQueue,
  type RepairStatus,
} from '../../proto/generated/highwater/v1/admin.ts';
import { describeCoordinatorFailure } from '../../proto/model/cluster/coordinator-failure.ts';
import { describeDegradation } from '../../proto/model/cluster/degradation.ts';
import { storageNotes, storageProblems } from '../../proto/model/cluster/storage-findings.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { topicState } from '../../proto/model/settings/topic-state.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import { validateNodeId, validateOptions, withDurations } from '../validation.ts';
import { judgeBackup } from './backup-admin.ts';
import {
  type BrokerInfo,
  type ClusterInfo,
  toClusterInfo,
  type VoterInfo,
} from './cluster-admin.ts';
import { describeNode } from './node-admin.ts';
import { ignoreUnavailable } from './statistics.ts';

/** A member of the controller quorum, and whether it takes part. */
export interface VoterHealth extends VoterInfo {
  /** `up` if the voter responded to the active controller within the election timeout. */
  readonly status: 'up' | 'down' | 'unknown';
}

/** The network's delay from one node to another and back, without pauses and queueing at either end. */
export interface RoundTrip {
  /** The ID of the node that measured it. */
  readonly from: number;
  /** The ID of the other node. */
  readonly to: number;
  /** The shortest round trip of the last few seconds. */
  readonly roundTripMs: number;
}

/** The result of {@link Admin.health}. */
export interface ClusterHealth {
  /**
   * - `healthy`: every voter and broker responds, and every replica is in sync.
   * - `degraded`: the cluster needs attention, because a node is down or routed around, a disk is full, a node or the cluster has reached a limit, uploads or recovery points fail, a restore is unfinished, or replicas are halted, damaged, out of sync, share a machine or have lost their spread over racks.
   * - `unavailable`: some partitions have no leader, or too few replicas for `acks=all`, a coordinator cannot load, or the metadata has forked.
   * - `unknown`: the controller quorum did not confirm the metadata.
   */
  readonly status: 'healthy' | 'degraded' | 'unavailable' | 'unknown';
  /** One sentence per problem. Empty if the cluster is healthy. */
  readonly problems: readonly string[];
  /** Findings that do not affect the status: warnings of limits that are near or that only one principal or queue has reached, timeouts that are too short for the distance between nodes, the state of automatic repair, empty brokers, quarantined logs, queues that delay retention, and held recovery points. */
  readonly notes: readonly string[];
  /** Set if the cluster has a bucket. `ageMs` is the age of its newest recovery point, if it has one. */
  readonly backup?: { readonly ageMs: number | undefined } | undefined;
  /** The voters and learners. None is marked active if the status is `unknown`. */
  readonly voters: readonly VoterHealth[];
  /** Two for each pair of nodes that are connected and respond. Empty if the status is `unknown`. */
  readonly roundTrips: readonly RoundTrip[];
  /** The cluster's description, which may be out of date if the status is `unknown`. */
  readonly cluster: ClusterInfo;
}

/** Longer than a controller election. */
const defaultTimeoutMs = 3_000;
/** Limits how long a dead controller delays the verdict. */
const voteQueryMs = 1_000;

export async function checkHealth(
  context: ClientContext,
  options: RequestOptions = {},
): Promise<ClusterHealth> {
  const { calls } = context;
  const { timeoutMs = calls.withDistance(defaultTimeoutMs) } = withDurations(
    validateOptions(options, 'options'),
  );
  const limits = { ...options, timeoutMs };
  const quorum = await calls.call(adminService.describeQuorum, {}, limits).catch(ignoreUnavailable);
  if (quorum?.cluster === undefined) return healthWithoutQuorum(context, limits);
  const cluster = toClusterInfo(quorum.cluster);
  const statuses = new Map<number, VoterHealth['status']>();
  for (const nodeId of quorum.responsive) statuses.set(nodeId, 'up');
  for (const nodeId of quorum.unresponsive) statuses.set(nodeId, 'down');
  const voters = cluster.voters.map((voter) => ({
    ...voter,
    status: statuses.get(voter.nodeId) ?? 'unknown',
  }));
  const outages = [
    ...partitionProblems(cluster.offlinePartitions, 'without a leader'),
    ...partitionProblems(
      cluster.underMinIsrPartitions,
      'below min.insync.replicas, so acks=all writes are rejected',
    ),
  ];
  const [nodes, ...brokers] = await Promise.all([
    askNodes(context, { cluster, voters }, limits),
    ...cluster.brokers.map((broker) => brokerProblems(context, broker, limits)),
  ]);
  outages.push(...brokers.flatMap((broker) => broker.outages ?? []));
  const { backup, ...backupFindings } = judgeBackup(
    brokers.flatMap((broker) => broker.backup ?? []),
  );
  const problems = [
    ...outages,
    ...partitionProblems(cluster.underReplicatedPartitions, 'under-replicated'),
    ...placementProblems(cluster),
    ...brokers.flatMap((broker) => broker.problems),
    ...cluster.brokers.flatMap(degradationProblems),
    ...nodes.voteProblems,
    // Every broker reports the limits of the cluster.
    ...new Set(nodes.descriptions.flatMap((node) => node.limits?.problems ?? [])),
    ...backupFindings.problems,
    ...restoreProblems(context),
  ];
  const notes = [
    ...new Set(nodes.descriptions.flatMap((node) => node.limits?.warnings ?? [])),
    ...shortTimeoutNotes(nodes.descriptions),
    ...quorum.repairs.map(describeRepair),
    ...partitionProblems(
      cluster.poorlySpreadPartitions,
      'not spread over the racks as evenly as possible. Unless that is intended, run "highwater cluster spread"',
    ),
    ...emptyBrokerNotes(cluster),
    ...new Set(brokers.flatMap((broker) => broker.notes ?? [])),
    ...backupFindings.notes,
  ];
  const roundTrips = nodes.descriptions.flatMap(({ nodeId: from, roundTrips: measured }) =>
    measured.map(({ peer, roundTripMs }) => ({ from, to: peer, roundTripMs })),
  );
  const findings = { problems, notes, voters, roundTrips, cluster, ...(backup && { backup }) };
  if (outages.length > 0) return { status: 'unavailable', ...findings };
  return { status: problems.length > 0 ? 'degraded' : 'healthy', ...findings };
}

async function healthWithoutQuorum(
  context: ClientContext,
  limits: RequestOptions & { readonly timeoutMs: number },
): Promise<ClusterHealth> {
  const timeoutMs = Math.min(limits.timeoutMs, context.calls.withDistance(voteQueryMs));
  const [fork, described] = await Promise.all([
    findFork(context, { ...limits, timeoutMs }),
    context.calls
      .call(adminService.describeCluster, {}, limits)
      .catch((caught: unknown) => HighwaterError.from(caught)),
  ]);
  // A broker that was restarted during a fork has no metadata to describe.
  if (described instanceof HighwaterError) {
    if (fork === undefined) throw described;
    throw new HighwaterError('CONTROLLER_NOT_AVAILABLE', fork, { details: { forked: 'true' } });
  }
  const health = unknownHealth(toClusterInfo(described), limits.timeoutMs);
  return fork === undefined ? health : { ...health, status: 'unavailable', problems: [fork] };
}

/** Only controllers know of a fork. The longest report names the most nodes. */
async function findFork(
  context: ClientContext,
  limits: RequestOptions,
): Promise<string | undefined> {
  const ask = (nodeId?: NodeId) =>
    describeNode(context, { nodeId }, limits).catch(ignoreUnavailable);
  const nodes = await Promise.all((await ask())?.knownNodes.map(ask) ?? []);
  return nodes.flatMap((node) => node?.metadataFork ?? []).sort((a, b) => b.length - a.length)[0];
}

function unknownHealth(cluster: ClusterInfo, timeoutMs: number): ClusterHealth {
  const nodes = cluster.voters.filter(({ isLearner }) => !isLearner).map(({ nodeId }) => nodeId);
  return {
    status: 'unknown',
    problems: [
      `The controller quorum did not respond within ${timeoutMs} ms. It needs ${Math.floor(nodes.length / 2) + 1} of the voters (${nodes.join(', ')}) to be up and connected.`,
    ],
    notes: [],
    roundTrips: [],
    voters: cluster.voters.map((voter) => ({ ...voter, isActive: false, status: 'unknown' })),
    cluster,
  };
}

function describeRepair({ nodeId, replicas, state, reason }: RepairStatus): string {
  const subject = `${replicas} ${replicas === 1 ? 'replica' : 'replicas'} of broker ${nodeId}`;
  if (state === 'rebuilding') return `Rebuilding ${subject} on other brokers.`;
  return `${state === 'blocked' ? 'Cannot rebuild' : 'Not rebuilding'} ${subject}: ${reason}.`;
}

function restoreProblems({ metadata }: ClientContext): string[] {
  const [first, ...others] = [...metadata.view.topicsById.values()].filter(
    ({ config }) => topicState(config.get('guard.lock')).kind === 'restoring',
  );
  if (first === undefined) return [];
  const more = others.length === 0 ? '' : ` and ${others.length} more`;
  return [
    `The restore of topic "${first.name}"${more} is unfinished, so writes are rejected. If it has stopped, run its command again.`,
  ];
}

function placementProblems(cluster: ClusterInfo): string[] {
  return [
    ...partitionProblems(
      cluster.colocatedPartitions,
      'stored twice on one machine. Move a broker to another machine, or run "highwater cluster spread"',
    ),
    ...partitionProblems(
      cluster.displacedPartitions,
      'in too few racks. Automatic repair moves replicas back once the other racks have healthy brokers with free space. If they have, you can do it now with "highwater cluster spread"',
    ),
  ];
}

function emptyBrokerNotes({ brokers }: ClusterInfo): string[] {
  const hasSurplus = brokers.some(({ state, replicas }) => state === 'active' && replicas > 1);
  return brokers.flatMap(({ nodeId, state, degraded, replicas }) => {
    if (replicas > 0) return [];
    const finding = `Broker ${nodeId} has no replicas.`;
    if (state === 'fenced')
      return [`${finding} If it is gone for good, run "highwater cluster remove ${nodeId}".`];
    if (state !== 'active' || degraded !== undefined || !hasSurplus) return [];
    return [`${finding} Run "highwater cluster spread" to give it a share.`];
  });
}

function partitionProblems(count: number, condition: string): string[] {
  if (count === 0) return [];
  return [`${count} ${count === 1 ? 'partition is' : 'partitions are'} ${condition}.`];
}

async function brokerProblems(
  { calls }: ClientContext,
  { nodeId, state, address }: BrokerInfo,
  limits: RequestOptions,
): Promise<{
  readonly problems: string[];
  readonly outages?: string[];
  readonly notes?: string[];
  readonly backup?: BackupStatus | undefined;
}> {
  if (!state.startsWith('active')) return { problems: [`Broker ${nodeId} is ${state}.`] };
  const response = await calls
    .call(adminService.describeCluster, {}, limits, () => address)
    .catch(ignoreUnavailable);
  if (response === undefined)
    return { problems: [`Broker ${nodeId} does not respond at ${address}.`] };
  const { storage } = response;
  const problems = [
    ...storageProblems(nodeId, storage),
    ...(response.isDiskFull ? [`Broker ${nodeId} has a full disk and rejects writes.`] : []),
    ...partitionProblems(
      response.failingUploads ?? 0,
      `not being uploaded to remote storage; see "remote-upload-failed" in the log of broker ${nodeId}`,
    ),
  ];
  const outages = response.failedCoordinators.map((failure) =>
    describeCoordinatorFailure(nodeId, failure),
  );
  return {
    problems,
    outages,
    notes: [...storageNotes(nodeId, storage), ...response.holdingQueues.map(describeHold)],
    backup: response.backup,
  };
}

function describeHold({ queue, topic, isProgressUnknown }: HoldingQueue): string {
  const reason = isProgressUnknown ? 'whose progress is unknown' : 'which has not finished them';
  return `Topic "${topic}" keeps old records for queue "${queue}", ${reason}, until its queue.retention.extension.ms ends. Run "highwater queue describe ${queue}".`;
}

function degradationProblems({ nodeId, state, degraded, probationMs }: BrokerInfo): string[] {
  if (degraded === undefined) return [];
  if (degraded === 'restarting')
    return [
      `Broker ${nodeId} is degraded because it keeps restarting; see its log for the cause. It returns by itself once it stays up${probationMs === undefined ? '' : ` for a probation of ${Math.ceil(probationMs / 1_000)} s`}.`,
    ];
  if (!state.startsWith('active')) return [];
  return [
    probationMs === undefined
      ? `Broker ${nodeId} is degraded because ${describeDegradation(degraded)}. Other replicas take over where they can.`
      : `Broker ${nodeId} was degraded (${degraded}), and returns by itself after a probation of ${Math.ceil(probationMs / 1_000)} s.`,
  ];
}

/** Asks each running node about itself, because only a controller itself knows why it is not voting. */
async function askNodes(
  context: ClientContext,
  { cluster, voters }: Pick<ClusterHealth, 'cluster' | 'voters'>,
  limits: RequestOptions & { readonly timeoutMs: number },
): Promise<{ voteProblems: string[]; descriptions: DescribeNodeResponse[] }> {
  const nodes = new Set([...voters, ...cluster.brokers].map(({ nodeId }) => nodeId));
  const queries = Array.from(nodes, async (node) => {
    const voter = voters.find(({ nodeId }) => nodeId === node);
    const known = voter === undefined ? [] : voterProblems(voter);
    const broker = cluster.brokers.find(({ nodeId }) => nodeId === node);
    const isDown = broker?.state.startsWith('active') === false;
    if (isDown || voter?.hasLostStorage === true) return { problems: known };
    const maxMs = voter?.status === 'down' ? context.calls.withDistance(voteQueryMs) : Infinity;
    const timeoutMs = Math.min(limits.timeoutMs, maxMs);
    const own = await describeNode(
      context,
      { nodeId: validateNodeId(node) },
      { ...limits, timeoutMs },
    ).catch(ignoreUnavailable);
    const repair = voter?.status === 'up' ? undefined : own?.voteRepair;
    return { own, problems: repair === undefined ? known : [`Node ${node} has ${repair}.`] };
  });
  const results = await Promise.all(queries);
  return {
    voteProblems: results.flatMap(({ problems }) => problems),
    descriptions: results.flatMap(({ own }) => own ?? []),
  };
}

/**
 * Gives the highest recommendation for each setting. These are not problems, because changing a
 * setting takes a rolling restart, which waits for the cluster to be healthy.
 */
function shortTimeoutNotes(nodes: readonly DescribeNodeResponse[]): string[] {
  const ascending = nodes
    .flatMap(({ shortTimeouts }) => shortTimeouts)
    .sort((a, b) => a.recommendedMs - b.recommendedMs);
  return [...new Map(ascending.map(({ setting, reason }) => [setting, reason])).values()];
}

function voterProblems({ nodeId, status, hasLostStorage }: VoterHealth): string[] {
  if (hasLostStorage)
    return [`Voter ${nodeId} has lost its storage. Run "highwater cluster replace ${nodeId}".`];
  return status === 'down' ? [`Voter ${nodeId} does not respond to the active controller.`] : [];
}
