/** Maps each admin RPC that changes metadata to its decision function and its response. */
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { isSystemTopic } from '../../proto/metadata/topic-name.ts';
import { type NodeId, topicId } from '../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../proto/model/offset.ts';
import type { LinkEndpoint, PeerIdentity } from '../../proto/runtime/link.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { decideFeatureLevel, type SpokenLevel } from '../state/core/cluster-facts.ts';
import { decideIntent } from '../state/core/intents.ts';
import { decideElectLeader } from '../state/core/operator-election.ts';
import { decideReassignment } from '../state/core/reassignment.ts';
import type { RoundsState } from '../state/core/rounds.ts';
import { decideAlterTopic } from '../state/core/topic-config.ts';
import { decideAddPartitions, decideCreateTopic, decideDeleteTopic } from '../state/core/topics.ts';
import { type AdminHandler, type AdminHandlers, adminHandler } from './admin-requests.ts';

export interface AdminHandlersOptions {
  readonly rounds: RoundsState;
  readonly random: Random;
  readonly voterLevels: () => readonly SpokenLevel[];
}

export function createAdminHandlers(options: AdminHandlersOptions): AdminHandlers {
  const { random } = options;
  const { shunned } = options.rounds;
  const { full } = shunned;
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
      (image, request) => decideDeleteTopic(image, request.name),
      emptyResponse,
    ),
    adminHandler(
      adminService.alterTopic,
      (image, request) => decideAlterTopic(image, request, shunned),
      emptyResponse,
    ),
    adminHandler(
      adminService.addPartitions,
      (image, request) =>
        decideAddPartitions(
          image,
          { name: request.name, total: request.partitions },
          randomFraction(),
          full,
        ),
      emptyResponse,
    ),
    ...clusterHandlers(options),
  ]);
}

function clusterHandlers({
  rounds,
  voterLevels,
}: AdminHandlersOptions): (readonly [string, AdminHandler])[] {
  const { shunned } = rounds;
  return [
    adminHandler(
      adminService.drainBroker,
      (image, request) =>
        decideIntent(image, request.nodeId, request.undo ? 'serve' : 'drain', shunned),
      ({ leadersLeft }) => ({ leadersLeft }),
    ),
    adminHandler(
      adminService.removeBroker,
      (image, request) => decideIntent(image, request.nodeId, 'remove', shunned),
      ({ replicasLeft }) => ({ replicasLeft }),
    ),
    adminHandler(
      adminService.electLeader,
      (image, request) => decideElectLeader(image, rounds, request),
      ({ candidates, hindrance }) => ({
        hindrance,
        candidates: candidates.map((candidate) => ({
          ...candidate,
          verifiedEpoch: leaderEpoch(candidate.verifiedEpoch),
          storedEnd: offset(candidate.storedEnd),
        })),
      }),
    ),
    adminHandler(
      adminService.reassignPartition,
      (image, request) => decideReassignment(image, request, { shunned }),
      emptyResponse,
    ),
    adminHandler(
      adminService.finaliseFeatures,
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
  self: Pick<PeerIdentity, 'nodeId' | 'featureMax'>,
  voters: () => readonly { readonly nodeId: NodeId }[],
): () => readonly SpokenLevel[] {
  const levels = new Map([[self.nodeId, self.featureMax]]);
  endpoint.watch({
    onUp: ({ nodeId, featureMax }) => levels.set(nodeId, featureMax),
    onDown: () => undefined,
  });
  return () => {
    const nodes = new Set([self, ...voters()].map(({ nodeId }) => nodeId));
    return [...nodes].map((nodeId) => ({ nodeId, featureMax: levels.get(nodeId) }));
  };
}
