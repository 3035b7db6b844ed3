/** Every administrative change: which RPC it is, which decision it takes, what it answers. */
import { adminService } from '../proto/generated/highwater/v1/admin.ts';
import { isSystemTopic } from '../proto/metadata/topic-name.ts';
import { topicId } from '../proto/model/ids.ts';
import { leaderEpoch, offset } from '../proto/model/offset.ts';
import type { Random } from '../proto/runtime/random.ts';
import { type AdminDecisions, type ForwardedChange, forwarded } from './forwarded-changes.ts';
import { decideFeatureLevel, type SpokenLevel } from './state/core/cluster-facts.ts';
import { decideIntent } from './state/core/intents.ts';
import { decideElectLeader } from './state/core/operator-election.ts';
import { decideReassignment } from './state/core/reassignment.ts';
import type { RoundsState } from './state/core/rounds.ts';
import { decideAlterTopic } from './state/core/topic-config.ts';
import { decideAddPartitions, decideCreateTopic, decideDeleteTopic } from './state/core/topics.ts';

export interface AdminHandlersOptions {
  readonly rounds: RoundsState;
  readonly random: Random;
  readonly voterLevels: () => readonly SpokenLevel[];
}

/** The table of the active controller. */
export function createAdminHandlers(options: AdminHandlersOptions): AdminDecisions {
  const { random } = options;
  const { shunned } = options.rounds;
  const { full } = shunned;
  const draw = (): number => random.below(2 ** 31) / 2 ** 31;
  return new Map([
    forwarded(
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
            // Brokers pass on no client's request for such a name.
            isInternal: isSystemTopic(request.name),
          },
          { topicId: topicId(random.uuid()), random: draw() },
          full,
        ),
      (created) => created,
    ),
    forwarded(
      adminService.deleteTopic,
      (image, request) => decideDeleteTopic(image, request.name),
      nothing,
    ),
    forwarded(
      adminService.alterTopic,
      (image, request) => decideAlterTopic(image, request, shunned),
      nothing,
    ),
    forwarded(
      adminService.addPartitions,
      (image, request) =>
        decideAddPartitions(image, { name: request.name, total: request.partitions }, draw(), full),
      nothing,
    ),
    ...clusterDecisions(options),
  ]);
}

function clusterDecisions({
  rounds,
  voterLevels,
}: AdminHandlersOptions): (readonly [string, ForwardedChange])[] {
  const { shunned } = rounds;
  return [
    forwarded(
      adminService.drainBroker,
      (image, request) =>
        decideIntent(image, request.nodeId, request.undo ? 'serve' : 'drain', shunned),
      ({ leadersLeft }) => ({ leadersLeft }),
    ),
    forwarded(
      adminService.removeBroker,
      (image, request) => decideIntent(image, request.nodeId, 'remove', shunned),
      ({ replicasLeft }) => ({ replicasLeft }),
    ),
    forwarded(
      adminService.electLeader,
      (image, request) => decideElectLeader(image, rounds, request),
      ({ candidates, hindrance }) => ({
        hindrance,
        candidates: candidates.map((one) => ({
          ...one,
          verifiedEpoch: leaderEpoch(one.verifiedEpoch),
          storedEnd: offset(one.storedEnd),
        })),
      }),
    ),
    forwarded(
      adminService.reassignPartition,
      (image, request) => decideReassignment(image, request, { shunned }),
      nothing,
    ),
    forwarded(
      adminService.finaliseFeatures,
      (image, request) => decideFeatureLevel(image, request.level, voterLevels()),
      (answer) => answer,
    ),
  ];
}

/** The answer of a change that has nothing to say but its revision. */
function nothing(): Record<string, never> {
  return {};
}
