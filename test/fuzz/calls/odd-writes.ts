/** Writes of batches that pass for valid, or nearly: whatever is appended is later compacted, recovered and read. */
import { BatchBuilder, unsequenced } from '../../../proto/records/batch-builder.ts';
import { mutate } from '../mutate.ts';
import { oneOf, several } from '../network/attack.ts';
import type { FuzzRandom } from '../random.ts';
import { repairBatch } from '../targets/batch-promises.ts';
import { type Chosen, sampleMessage } from '../targets/sample-messages.ts';
import { topicNames } from './plausible-values.ts';

const timestamps = [0, 1, 1_700_000_000_000, 2 ** 42, 2 ** 53 - 1];

/** A request with one batch. */
export function oddWrite(random: FuzzRandom, chosen: Chosen): Buffer {
  const valid = oddBatch(random);
  const batches = random.below(3) === 0 ? repairBatch(mutate(valid, random)) : valid;
  return sampleMessage('highwater.v1.ProduceRequest', random, (field) => {
    if (field.name === 'batches') return batches;
    if (field.name !== 'partitions') return chosen(field);
    return [{ topic: oneOf(random, topicNames), partition: 0, batch_bytes: batches.length }];
  });
}

function oddBatch(random: FuzzRandom): Buffer {
  const builder = new BatchBuilder({ maxBytes: 16_384 });
  const bytes = () => oneOf(random, [null, '', 'a', 'b', 'x'.repeat(1_500)]);
  const times = several(1 + random.below(4), () => oneOf(random, timestamps));
  for (const timestamp of times) builder.append(timestamp, bytes(), bytes());
  if (random.below(2) === 0) return builder.seal(unsequenced);
  return builder.seal({
    producerId: oneOf(random, [0, 1, 2, 2 ** 53 - 1]),
    producerEpoch: oneOf(random, [0, 1, 32_767]),
    baseSequence: oneOf(random, [0, 0, 1, 2, 3, 2 ** 31 - 1]),
  });
}
