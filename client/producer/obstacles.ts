/**
 * Why a partition can send nothing although nobody has refused it. One error serves all partitions of a producer: made
 * anew for each of thousands at every pass, they would leave the process no time to hear that the obstacle is gone.
 */
import { HighwaterError, type HighwaterErrorOptions } from '../../proto/model/errors.ts';

export function noLeader(options?: HighwaterErrorOptions): HighwaterError {
  return new HighwaterError('LEADER_NOT_AVAILABLE', 'the partition has no leader', options);
}

/** Each is made when it is first met: an error takes its stack, and most producers meet none. */
export class Obstacles {
  #noLeader: HighwaterError | undefined;
  #noIdentity: HighwaterError | undefined;

  get noLeader(): HighwaterError {
    this.#noLeader ??= noLeader();
    return this.#noLeader;
  }

  get noIdentity(): HighwaterError {
    this.#noIdentity ??= new HighwaterError(
      'CONTROLLER_NOT_AVAILABLE',
      'there is no producer id yet, which the active controller gives',
    );
    return this.#noIdentity;
  }
}
