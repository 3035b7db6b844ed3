/**
 * A bounded read that begins at the end, or behind it, is sent to no broker. Its position may be there because
 * records were cut off below it, and others written in their place: that is an error, never a silent jump (rule B6.8).
 */
import { fetchService } from '../../proto/generated/highwater/v1/fetch.ts';
import { failureToError } from '../errors.ts';
import { listOffsetsTimeoutMs } from './offset-questions.ts';
import { withPlace } from './read-failure.ts';
import { askUntilAnswered, type OffsetTarget, type StartPlace } from './start-offsets.ts';

/** Throws POSITION_LOST where the leader says so of a position that is not below the `end` it has told. */
export async function checkBehindEnd(
  target: OffsetTarget,
  { offset, epoch }: StartPlace,
  end: StartPlace,
): Promise<void> {
  if (epoch === undefined || offset < end.offset) return;
  // Who has read everything, and asks for more now and then, costs no call.
  if (offset === end.offset && epoch === end.epoch) return;
  const { context: parts, topic, partition, signal } = target;
  const place = { topicId: topic.topicId, topic: '', partition, offset, offsetEpoch: epoch };
  const partitions = [{ ...place, maxBytes: 1 }];
  const request = { partitions, maxWaitMs: 0, minBytes: 0, maxBytes: 1, level: 'leader' } as const;
  const limits = { deadlineMs: listOffsetsTimeoutMs, signal };
  await askUntilAnswered(target, async (address) => {
    const answer = await parts.channels.call(address, fetchService.fetch, request, limits);
    const failure = answer.partitions[0]?.failure;
    // No cursor stands there yet: the error itself tells the user where, and the session which epoch to forget.
    if (failure?.code === 'POSITION_LOST')
      return { failure: withPlace(failureToError(failure), target, { offsetEpoch: epoch }) };
    // That nothing can be read there is known, and what follows from it the reader's options say.
    const isKnown = failure?.code === 'OFFSET_OUT_OF_RANGE' || failure?.code === 'NOT_CAUGHT_UP';
    return isKnown ? {} : { failure };
  });
}
