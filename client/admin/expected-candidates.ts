/**
 * The controller refuses an unclean election without one of the expected candidates. But a controller of an earlier
 * version does not know of them, and a broker of one does not pass them on: it would be made, and lose what the silent
 * one has. So the client looks first. Only the controller sees one that goes down after that.
 */
import { adminService, type ElectLeaderRequest } from '../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { MetadataWatcher } from '../metadata/metadata-watcher.ts';
import type { AdminCalls, CallLimits } from './admin-calls.ts';

/** Throws as the controller would. */
export async function checkExpectedCandidates(
  calls: AdminCalls,
  metadata: MetadataWatcher,
  request: ElectLeaderRequest,
  limits: CallLimits,
): Promise<void> {
  const { topic, partition, unclean, dryRun, expectedCandidates } = request;
  if (!unclean || dryRun || expectedCandidates.length === 0) return;
  const question = { ...request, requestId: calls.requestId(), unclean: false, dryRun: true };
  const { candidates } = await calls.call(adminService.electLeader, question, limits);
  if (candidates.length === 0) {
    // Either it has a leader, or nobody has answered yet.
    await calls.catchUp(limits);
    if (metadata.view.topicsByName.get(topic)?.partitions[partition]?.leader !== undefined) return;
  }
  const answered = candidates.map(({ nodeId }) => nodeId);
  const silent = expectedCandidates.filter((node) => !answered.includes(node)).join(',');
  if (silent === '') return;
  const text = `${topic}/${partition}: broker ${silent} has not answered, and is not given up; see what is left with a dry run`;
  throw new HighwaterError('INVALID_REQUEST', text, { facts: { silent } });
}
