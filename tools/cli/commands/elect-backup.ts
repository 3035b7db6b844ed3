/** Tells the operator of an unclean election what the backup has that the winner lacks. */

import type { LossPreviewInfo } from '../../../client/admin/cluster-admin.ts';
import type { Client } from '../../../client/client.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { groupsTopic, queuesTopic } from '../../../proto/metadata/topic-name.ts';
import type { CommandContext } from '../../lib/command-line/command.ts';

interface Election {
  readonly partition: number;
  readonly candidates: readonly LossPreviewInfo[];
  /** Undefined if the best candidate wins. */
  readonly winner?: number | undefined;
}

/** An election must not wait for a bucket that is down. */
const timeoutMs = 3_000;

export async function compareWithBackup(
  { context: { calls } }: Client,
  topic: string,
  elections: readonly Election[],
  { output, signal }: CommandContext,
): Promise<void> {
  const contested = elections.filter(({ candidates }) => candidates.length > 0);
  if (contested.length === 0) return;
  const backup = await calls
    .call(
      adminService.describeBackup,
      { topic },
      { timeoutMs: calls.withDistance(timeoutMs), signal },
    )
    .catch(() => undefined);
  const point = backup?.points.at(-1)?.sequence;
  if (backup === undefined || point === undefined) return;
  if (topic === groupsTopic || topic === queuesTopic)
    output.note(
      `Recovery point ${point} has the ${topic === groupsTopic ? 'group offsets' : 'queue progress'} from before the election, and will be held. If some are lost, run "highwater cluster restore --progress-only --at ${point}".`,
    );
  for (const { partition, candidates, winner } of contested) {
    const ends = candidates
      .filter(({ nodeId }) => nodeId === (winner ?? nodeId))
      .map(({ storedEnd }) => Number(storedEnd));
    const end = Math.max(0, ...ends);
    const saved = backup.partitions.find((each) => each.partition === partition);
    if (saved === undefined || saved.endOffset <= end) continue;
    const remedy = saved.isTiered
      ? 'The winner continues after the records in the bucket, so those are not lost.'
      : `Recovery point ${point} will be held. To get them back, run "highwater topic restore ${topic} --at ${point} --as ${topic}-restored".`;
    output.note(
      `The bucket has ${topic}/${partition} up to offset ${saved.endOffset}, but the winner only up to ${end}. ${remedy}`,
    );
  }
}
