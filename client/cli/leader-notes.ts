/** What a verb that reads says while partitions have no leader: a reader waits for one in silence. */
import type { Reader } from '../reader/reader.ts';
import { eachSecond } from './each-second.ts';
import type { VerbInput } from './verb.ts';

/** Until it is disposed of, tells of a partition once for each time that it is found to have lost its leader. */
export function leaderNotes(input: VerbInput, topic: string, reader: Reader): Disposable {
  let told = new Set<number>();
  return eachSecond(input, () => {
    const missing = reader.withoutLeader;
    const [first, ...others] = missing.filter((partition) => !told.has(partition));
    told = new Set(missing);
    if (first === undefined) return;
    // A node that dies may have led thousands.
    const what =
      others.length === 0
        ? 'waits: the partition has'
        : `and ${others.length} more wait: the partitions have`;
    input.output.note(`${topic}/${first} ${what} no leader [LEADER_NOT_AVAILABLE]; trying again`);
  });
}
