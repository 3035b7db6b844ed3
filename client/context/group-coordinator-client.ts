import {
  type CommitOffsetsRequest,
  groupService,
  type OffsetCommit,
} from '../../proto/generated/highwater/v1/group.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import { failureToError } from '../../proto/model/failure.ts';
import { partitionNumber, type TopicId } from '../../proto/model/ids.ts';
import type { ClientContext } from './client-context.ts';
import { CoordinatorClient } from './coordinator-client.ts';

/** Sends requests to the coordinator of one consumer group. */
export class GroupCoordinatorClient extends CoordinatorClient {
  constructor(context: ClientContext, group: string, signal: AbortSignal) {
    super(
      context,
      (options) => context.calls.call(groupService.findCoordinator, { group }, options),
      signal,
    );
  }

  /**
   * Returns the error, if any, for each offset. An error is `maybe-written` if an earlier attempt
   * lost its response.
   */
  async commit(
    request: CommitOffsetsRequest,
    timeoutMs: number,
  ): Promise<(HighwaterError | undefined)[]> {
    const { response, failed } = await this.callWithRetries(
      groupService.commitOffsets,
      request,
      timeoutMs,
      request.offsets.length,
    );
    return response.results.map(
      ({ failure }) => failure && failed.withOutcome(failureToError(failure)),
    );
  }
}

const fetchOffsetsTimeoutMs = 30_000;

/**
 * Fetches the group's committed offsets for the given partitions, or all of them for an empty list.
 * Waits for transactions that may change them, unless `allowUnstable` is set.
 */
export async function fetchCommittedOffsets(
  coordinator: CoordinatorClient,
  identity: { readonly group: string; readonly generation: number },
  wanted: readonly { readonly topicId: TopicId; readonly partition: number }[],
  { allowUnstable }: { readonly allowUnstable?: boolean } = {},
): Promise<readonly OffsetCommit[]> {
  const { group, generation } = identity;
  const partitions = wanted.map(({ topicId, partition }) => ({
    topicId,
    topic: '',
    partitions: [partitionNumber(partition)],
    assignedGenerations: [],
  }));
  const { offsets } = await coordinator.call(
    groupService.fetchOffsets,
    { group, generation, partitions, allowUnstable },
    fetchOffsetsTimeoutMs,
  );
  return offsets;
}
