import type {
  Acknowledgement,
  AcknowledgeType,
} from '../../../../proto/model/coordination/delivery.ts';
import { type Offset, offset } from '../../../../proto/model/offset.ts';
import { type KafkaError, kafkaError } from '../errors.ts';

/** Has one type for the whole range, or one for each offset. */
export interface AcknowledgementBatch {
  readonly firstOffset: number;
  readonly lastOffset: number;
  readonly acknowledgeTypes: readonly number[];
}

/** By Kafka's type. Type 0 is a gap: an acquired offset at which the client found no record. */
const acknowledgeTypes: readonly AcknowledgeType[] = [
  'accept',
  'accept',
  'release',
  'reject',
  'renew',
];

/** Converts one partition's batches to ranges, and merges neighbours of the same type. */
export function decodeAcknowledgements(
  batches: readonly AcknowledgementBatch[],
): Acknowledgement[] | KafkaError {
  const ranges: { firstOffset: Offset; lastOffset: Offset; type: AcknowledgeType }[] = [];
  for (const batch of batches) {
    const problem = validateBatch(batch, ranges.at(-1)?.lastOffset ?? -1);
    if (problem !== undefined) return kafkaError('INVALID_REQUEST', problem);
    for (const [index, code] of batch.acknowledgeTypes.entries()) {
      const type = acknowledgeTypes[code];
      if (type === undefined)
        return kafkaError(
          'INVALID_REQUEST',
          `unknown acknowledgement type ${code}; expected 0 to 4`,
        );
      const firstOffset = offset(batch.firstOffset + index);
      const lastOffset =
        batch.acknowledgeTypes.length === 1 ? offset(batch.lastOffset) : firstOffset;
      const previous = ranges.at(-1);
      if (previous?.type === type && previous.lastOffset + 1 === firstOffset)
        previous.lastOffset = lastOffset;
      else ranges.push({ firstOffset, lastOffset, type });
    }
  }
  return ranges;
}

function validateBatch(
  { firstOffset, lastOffset, acknowledgeTypes: { length } }: AcknowledgementBatch,
  previousOffset: number,
): string | undefined {
  if (
    firstOffset <= previousOffset ||
    lastOffset < firstOffset ||
    !Number.isSafeInteger(lastOffset)
  )
    return `invalid range ${firstOffset} to ${lastOffset}; ranges must ascend from 0 without overlap`;
  if (length !== 1 && length !== lastOffset - firstOffset + 1)
    return `offsets ${firstOffset} to ${lastOffset} have ${length} acknowledgement types; expected one, or one for each offset`;
  return undefined;
}
