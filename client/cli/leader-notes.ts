/** What a verb that reads says while there is no leader, or the node that it reads from is fenced: a reader waits in silence. */
import type { Client } from '../client.ts';
import { askedOf } from '../reader/partition-reads-options.ts';
import type { Reader } from '../reader/reader.ts';
import { type ReaderOptions, readerSettings } from '../reader/reader-options.ts';
import type { CommandContext } from './command.ts';
import { eachSecond } from './each-second.ts';

/** Until it is disposed of, tells of a partition once for each time that it is found to have lost its leader. */
export function leaderNotes(input: CommandContext, topic: string, reader: Reader): Disposable {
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

/** Until it is disposed of, tells once for each time that the node which is asked is found fenced. */
export function fencedNotes(
  input: CommandContext,
  options: ReaderOptions,
  client: Client,
): Disposable {
  const node = askedOf(readerSettings(options));
  let isTold = false;
  return eachSecond(input, () => {
    const isFenced = typeof node === 'number' && client.isFenced(node);
    if (isFenced && !isTold)
      input.output.note(
        `${options.topic} waits for node ${node}, which is fenced; --read-from nearest takes another replica`,
      );
    isTold = isFenced;
  });
}
