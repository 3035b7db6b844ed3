/** How many partitions streams of reads may follow (rows F18, F31). */
import { HighwaterError } from '../../proto/model/errors.ts';
import { limits } from '../../proto/model/limits.ts';

/** Throws, which ends the stream, where it or its connection has asked for too many. */
export function checkFollowed(ofStream: number, ofConnection: number): void {
  if (ofStream > limits.maxReadPartitions) throw tooMany('stream', limits.maxReadPartitions);
  if (ofConnection > limits.maxConnectionReadPartitions)
    throw tooMany('connection', limits.maxConnectionReadPartitions);
}

function tooMany(what: string, most: number): HighwaterError {
  return new HighwaterError('OVERLOADED', `one ${what} reads at most ${most} partitions`);
}
