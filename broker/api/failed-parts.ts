/**
 * Parts that tell why a partition is not read, within the size of a message. Their words and facts have names and
 * addresses in them, so they are measured: thousands at a broker that leads none of the partitions add up.
 */
import type { PartitionBatches } from '../../proto/generated/highwater/v1/fetch.ts';

type MayFail = Pick<PartitionBatches, 'failure'>;

/** Of a part without batches, and with no more than the code of a failure. */
const briefBytesMax = 128;
/** Tags and lengths of one fact. */
const factBytes = 8;

/** Takes as many of the first as fit, and one at least. */
export function takeFitting(parts: PartitionBatches[], room: number): PartitionBatches[] {
  let left = room;
  const beyond = parts.findIndex((part) => {
    left -= briefBytesMax + wordBytes(part);
    return left < 0;
  });
  return parts.splice(0, beyond < 0 ? parts.length : Math.max(1, beyond));
}

/** All of them; those for whose words and facts there is no room tell their code alone. */
export function shortenedTo<Part extends MayFail>(parts: readonly Part[], room: number): Part[] {
  let left = room - parts.length * briefBytesMax;
  return parts.map((part) => {
    left -= wordBytes(part);
    if (left >= 0 || part.failure === undefined) return part;
    return { ...part, failure: { ...part.failure, message: '', facts: new Map() } };
  });
}

function wordBytes({ failure }: MayFail): number {
  if (failure === undefined) return 0;
  let bytes = Buffer.byteLength(failure.message);
  for (const [name, value] of failure.facts)
    bytes += factBytes + name.length + Buffer.byteLength(value);
  return bytes;
}
