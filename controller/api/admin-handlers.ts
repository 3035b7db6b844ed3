/** Maps each admin RPC that changes metadata to its decision function and its response. */

import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { queueService } from '../../proto/generated/highwater/v1/queue.ts';
import { isSystemTopic } from '../../proto/metadata/topic-name.ts';
import { type NodeId, topicId } from '../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../proto/model/offset.ts';
import type { LinkEndpoint, PeerIdentity } from '../../proto/runtime/link.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { decideAcls, decideQuota, decideUser } from '../state/core/access.ts';
import { decideAlterBroker } from '../state/core/brokers/dynamic-settings.ts';
import { decideIntent } from '../state/core/brokers/intents.ts';
import { decideFeatureLevel, type NodeFeatureLevel } from '../state/core/cluster.ts';
import type { ElectionTracker } from '../state/core/elections/election-tracker.ts';
import { decideElectLeader } from '../state/core/elections/operator-election.ts';
import { decideAlterGroup } from '../state/core/group-settings.ts';
import { decideAlterQueue, decideCreateQueue, decideDeleteQueue } from '../state/core/queues.ts';
import { decideReassignment } from '../state/core/reassignment.ts';
import {
  decideAddPartitions,
  decideAlterTopic,
  decideCreateTopic,
  decideDeleteTopic,
} from '../state/core/topics/topics.ts';
import { type AdminHandler, type AdminHandlers, adminHandler } from './admin-requests.ts';

export interface AdminHandlersOptions {
  readonly elections: ElectionTracker;
  readonly random: Random;
  readonly voterLevels: () => readonly NodeFeatureLevel[];
}

export function createAdminHandlers(options: AdminHandlersOptions): AdminHandlers {
  const { random } = options;
  const { avoided } = options.elections;
  const { full } = avoided;
  const randomFraction = (): number => random.below(2 ** 31) / 2 ** 31;
  return new Map([
    adminHandler(
      adminService.createTopic,
      (image, request) =>
        decideCreateTopic(
          image,
          {
            ...request,
            partitions: request.partitions === 0 ? undefined : request.partitions,
            replicationFactor:
              request.replicationFactor === 0 ? undefined : request.replicationFactor,
            assignment: request.assignment.map((list) => list.replicas),
            // Safe, because brokers reject client requests for reserved names.
            isInternal: isSystemTopic(request.name),
          },
          { topicId: topicId(random.uuid()), random: randomFraction() },
          full,
        ),
      (created) => created,
    ),
    adminHandler(
      adminService.deleteTopic,
      (image, request) => decideDeleteTopic(image, request.name, request.topicId),
      emptyResponse,
    ),
    adminHandler(
      adminService.alterTopic,
      (image, request) => decideAlterTopic(image, request, avoided),
      emptyResponse,
    ),
    adminHandler(
      adminService.addPartitions,
      (image, request) =>
        decideAddPartitions(
          image,
          {
            name: request.name,
            total: request.partitions,
            assignment: request.assignment?.partitions.map((list) => list.replicas),
          },
          randomFraction(),
          full,
        ),
      emptyResponse,
    ),
    ...clusterHandlers(options),
    adminHandler(adminService.alterAcls, decideAcls, (response) => response),
    adminHandler(adminService.alterUser, decideUser, emptyResponse),
    adminHandler(adminService.alterQuota, decideQuota, emptyResponse),
    ...queueHandlers(options),
  ]);
}

function queueHandlers({ random }: AdminHandlersOptions): (readonly [string, AdminHandler])[] {
  return [
    adminHandler(
      queueService.createQueue,
      (image, request) => decideCreateQueue(image, request, random.uuid()),
      emptyResponse,
    ),
    adminHandler(
      queueService.alterQueue,
      (image, request) => decideAlterQueue(image, request, random.uuid()),
      emptyResponse,
    ),
    adminHandler(queueService.deleteQueue, decideDeleteQueue, emptyResponse),
  ];
}

function clusterHandlers({
  elections,
  voterLevels,
}: AdminHandlersOptions): (readonly [string, AdminHandler])[] {
  const { avoided } = elections;
  return [
    adminHandler(adminService.alterGroup, decideAlterGroup, emptyResponse),
    adminHandler(
      adminService.alterBroker,
      (image, request) => decideAlterBroker(image, request, avoided),
      emptyResponse,
    ),
    adminHandler(
      adminService.drainBroker,
      (image, request) =>
        decideIntent(image, request.nodeId, request.undo ? 'serve' : 'drain', avoided),
      ({ leadersLeft }) => ({ leadersLeft }),
    ),
    adminHandler(
      adminService.removeBroker,
      (image, request) => decideIntent(image, request.nodeId, 'remove', avoided),
      ({ replicasLeft }) => ({ replicasLeft }),
    ),
    adminHandler(
      adminService.electLeader,
      (image, request) => decideElectLeader(image, elections, request),
      ({ candidates, blockedReason }) => ({
        blockedReason,
        candidates: candidates.map((candidate) => ({
          ...candidate,
          verifiedEpoch: leaderEpoch(candidate.verifiedEpoch),
          storedEnd: offset(candidate.storedEnd),
        })),
      }),
    ),
    adminHandler(
      adminService.reassignPartition,
      (image, request) => decideReassignment(image, request, avoided),
      emptyResponse,
    ),
    adminHandler(
      adminService.finalizeFeatures,
      (image, request) => decideFeatureLevel(image, request.level, voterLevels()),
      (response) => response,
    ),
  ];
}

/** The response of an RPC that returns only its revision. */
function emptyResponse(): Record<string, never> {
  return {};
}

/**
 * Returns a function that lists the highest feature level each voter supports. Only brokers
 * register their level in the metadata, so this reads it from peer-link handshakes. Call it before
 * the first link is up.
 */
export function trackVoterFeatureLevels(
  endpoint: LinkEndpoint,
  self: Pick<PeerIdentity, 'nodeId' | 'maxFeatureLevel'>,
  voters: () => readonly { readonly nodeId: NodeId }[],
): () => readonly NodeFeatureLevel[] {
  const levels = new Map([[self.nodeId, self.maxFeatureLevel]]);
  endpoint.watch({
    onUp: ({ nodeId, maxFeatureLevel }) => levels.set(nodeId, maxFeatureLevel),
    onDown: () => undefined,
  });
  return () => {
    const nodes = new Set([self, ...voters()].map(({ nodeId }) => nodeId));
    return [...nodes].map((nodeId) => ({ nodeId, maxFeatureLevel: levels.get(nodeId) }));
  };
}
