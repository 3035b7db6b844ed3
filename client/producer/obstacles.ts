/**
 * Why a partition can send nothing although nobody has refused it. One error serves all partitions of a producer: made
 * anew for each of thousands at every pass, they would leave the process no time to hear that the obstacle is gone.
 */
import { HighwaterError } from '../../proto/model/errors.ts';

export class Obstacles {
  readonly noLeader = new HighwaterError('LEADER_NOT_AVAILABLE', 'the partition has no leader');
  readonly noIdentity = new HighwaterError(
    'CONTROLLER_NOT_AVAILABLE',
    'there is no producer id yet, which the active controller gives',
  );
}
