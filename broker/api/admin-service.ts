/**
 * Administration through any broker. Changes are passed to the active controller as they came, with a
 * request id, and tried again under the same id until their outcome is known: a change is applied
 * once, and a retry is answered as the first time (rule 6.13). Questions are answered from the image.
 */
import {
  adminService,
  type DescribeClusterResponse,
  type DescribeTopicResponse,
} from '../../proto/generated/highwater/v1/admin.ts';
import {
  needsOutgoingReplicas,
  partitionMinIsr,
  targetReplicas,
} from '../../proto/metadata/eligibility.ts';
import { type MetadataImage, type TopicImage, topicNamed } from '../../proto/metadata/image.ts';
import type { PartitionState } from '../../proto/metadata/records.ts';
import { internalPrefix } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { topicSettings } from '../../proto/model/topic-settings.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { FairQueue } from '../../proto/runtime/concurrency.ts';
import type {
  RpcCallContext,
  RpcRegistry,
  UnaryHandler,
  UnaryMethod,
} from '../../proto/runtime/rpc.ts';
import { type MeasurementDeadline, measurementDeadline } from '../replication/lag-measurement.ts';
import type { Authorizer } from '../security/authorizer.ts';
import type { ControllerForward } from './controller-forward.ts';
import { deleteRecords } from './delete-records.ts';
import { describeCluster } from './describe-cluster.ts';
import { errorOf } from './failure.ts';
import { type HostedPartitions, noTopicId } from './hosted.ts';
import type { MetadataSource } from './metadata-source.ts';
import { measuredProgressOf } from './replica-progress.ts';

export interface AdminServiceOptions {
  readonly source: MetadataSource;
  readonly partitions: HostedPartitions;
  readonly authorizer: Authorizer;
  readonly forward: ControllerForward;
  readonly clock: Clock;
  readonly isDiskFull: () => boolean;
}

/** Registers every method of the admin service that a broker answers. */
export function registerAdmin(registry: RpcRegistry, options: AdminServiceOptions): void {
  const { authorizer, forward } = options;
  // One that measures lag holds a row for each partition while it waits for the disk (row F29).
  const descriptions = new FairQueue<string>();
  const change = <Request extends { readonly requestId: string }, Response>(
    method: UnaryMethod<Request, Response>,
  ): void =>
    registry.unary(method, (request, context) => {
      admin(authorizer, context);
      return forward.change(method, request, context.deadlineMs, context.signal);
    });
  registry.unary(adminService.createTopic, async (request, context) => {
    admin(authorizer, context);
    refuseInternal(request.name);
    return forward.change(adminService.createTopic, request, context.deadlineMs, context.signal);
  });
  change(adminService.deleteTopic);
  change(adminService.alterTopic);
  change(adminService.addPartitions);
  change(adminService.drainBroker);
  change(adminService.removeBroker);
  change(adminService.electLeader);
  change(adminService.reassignPartition);
  change(adminService.changeVoter);
  change(adminService.transferController);
  change(adminService.finaliseFeatures);
  registry.unary(adminService.deleteRecords, (request, context) => {
    admin(authorizer, context);
    refuseInternal(request.topic);
    const { partitions, clock } = options;
    const { deadlineMs, signal } = context;
    return deleteRecords(partitions, request, { clock, deadlineMs, signal });
  });
  registry.unary(
    adminService.describeTopic,
    answered((request, context) => {
      authorizer.authorize(authorizer.authenticate(context), 'read', {
        kind: 'topic',
        name: request.name,
      });
      const time = measurementDeadline(options.clock, context.deadlineMs);
      return descriptions.run(request.name, context, () =>
        describeTopic(options, request.name, time),
      );
    }),
  );
  registry.unary(
    adminService.describeCluster,
    answered((_request, context): DescribeClusterResponse => {
      authorizer.authorize(authorizer.authenticate(context), 'read', { kind: 'cluster' });
      return describeCluster(options.source, options.isDiskFull());
    }),
  );
}

/** A question that changes nothing; what is thrown is the answer too. */
function answered<Request, Response>(
  answer: (request: Request, context: RpcCallContext) => Response | Promise<Response>,
): UnaryHandler<Request, Response> {
  return (request, context) => new Promise((resolve) => resolve(answer(request, context)));
}

function admin(authorizer: Authorizer, context: RpcCallContext): void {
  authorizer.authorize(authorizer.authenticate(context), 'admin', { kind: 'cluster' });
}

/** Topics that only brokers make, change and empty: in them is what groups have committed. */
function refuseInternal(name: string): void {
  if (!name.startsWith(internalPrefix)) return;
  const text = `topic name ${name}: ${internalPrefix}… is the system's own`;
  throw new HighwaterError('INVALID_TOPIC', text);
}

/** That a topic is not known here, which a broker that has only just started says of each. */
function absence(partitions: HostedPartitions, name: string): HighwaterError {
  const found = partitions.find({
    topicId: noTopicId,
    topic: name,
    partition: partitionNumber(0),
  });
  invariant(found.kind === 'failed', 'what is hosted here is known here');
  return errorOf(found.failure);
}

async function describeTopic(
  { source, partitions }: AdminServiceOptions,
  name: string,
  time: MeasurementDeadline,
): Promise<DescribeTopicResponse> {
  const { image } = source;
  const topic = topicNamed(image, name);
  if (topic === undefined) throw absence(partitions, name);
  const { topicId } = topic;
  const states = [...topic.partitions.values()];
  const hosted = states.map(({ partition }) => {
    const found = partitions.find({ topicId, topic: name, partition });
    return found.kind === 'hosted' ? found.replica : undefined;
  });
  const progress = await measuredProgressOf(hosted, time);
  const [first] = states;
  // The one default that depends on the topic is told as it applies there.
  const minInsyncReplicas = String(first === undefined ? 1 : partitionMinIsr(topic, first));
  return {
    topicId,
    name,
    partitions: states.map((state, at) => ({
      partition: state.partition,
      leader: state.leader,
      leaderEpoch: state.leaderEpoch,
      partitionEpoch: state.partitionEpoch,
      replicas: state.replicas,
      isr: state.isr,
      elr: state.elr,
      semiSyncMembers: state.semiSyncMembers,
      progress: progress[at] ?? [],
      waitingFor: waitOf(image, topic, state),
    })),
    settings: topicSettings.map((row) => ({
      name: row.name,
      value:
        topic.config.get(row.name) ??
        (row.name === 'min.insync.replicas' ? minInsyncReplicas : (row.default ?? '')),
      isDefault: !topic.config.has(row.name),
      meaning: row.description,
    })),
  };
}

/** What a partition waits for; empty if nothing. */
function waitOf({ brokers }: MetadataImage, topic: TopicImage, state: PartitionState): string {
  const { partition, leader, adding, removing, isr, elr } = state;
  if (leader === undefined) {
    const members = new Set([...isr, ...elr, ...state.semiSyncMembers]);
    const down = [...members].filter((node) => brokers.get(node)?.state === 'fenced');
    const awaited = down.length === 0 ? '' : ` (broker ${down.join(', ')} down)`;
    const which = isr.length + elr.length === 0 ? 'an unclean election' : `an election${awaited}`;
    // Who has answered what is known to the controllers alone.
    return `${which}: cluster elect ${topic.name}/${partition} --dry-run tells what each replica has`;
  }
  const staying = targetReplicas(state);
  const inSync = staying.filter((node) => isr.includes(node));
  // Once the new replicas have caught up, nobody is dropped while too few of those that stay are in sync.
  const isShort = removing.length > 0 && needsOutgoingReplicas(topic, state);
  const behind = (adding.length === 0 && isShort ? staying : adding)
    .filter((node) => !isr.includes(node))
    .map((node) => (brokers.get(node)?.state === 'fenced' ? `${node} (fenced)` : node));
  if (behind.length > 0) return `a move: ${behind.join(', ')} to catch up`;
  const areDrained = inSync.every((node) => brokers.get(node)?.intent !== 'serve');
  if (!removing.includes(leader) || !areDrained) return '';
  return `a move: ${inSync.map((node) => `${node} (drained)`).join(' or ')} to lead`;
}
