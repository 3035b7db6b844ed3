/**
 * Linearizable reads by ReadIndex (Raft dissertation §6.4, rule reads-need-a-majority). The leader records its
 * commit index, then confirms its leadership with a majority. No log write or clock is involved.
 *
 * A read is released only by a heartbeat round that began after the read arrived. That round starts
 * only once the leader has committed in its own term; until then its commit index may be stale.
 */
import type { RequestId } from './inputs.ts';
import type { LeaderRole, PendingRead } from './state.ts';
import {
  latestConfiguration,
  leaderState,
  patchLeader,
  rejectNotLeader,
  type StepContext,
} from './step-context.ts';
import { majorityReached } from './voter.ts';

export function onRead(ctx: StepContext, id: RequestId): void {
  const role = leaderState(ctx);
  if (role === undefined) {
    rejectNotLeader(ctx, id);
    return;
  }
  patchLeader(ctx, { reads: [...role.reads, { id, confirmation: undefined }] });
  releaseReads(ctx);
}

/** Starts a heartbeat round for new reads, and releases reads that a majority has confirmed. */
export function releaseReads(ctx: StepContext): void {
  startReadRound(ctx);
  const role = leaderState(ctx);
  if (role === undefined || role.reads.length === 0) return;
  const acked = majorityAckedRound(ctx, role);
  const isReady = ({ confirmation }: PendingRead) =>
    confirmation !== undefined && confirmation.round <= acked;
  for (const { id, confirmation } of role.reads.filter(isReady)) {
    if (confirmation === undefined) continue;
    ctx.effects.push({ kind: 'read-ready', ids: [id], index: confirmation.index });
  }
  if (role.reads.some(isReady)) {
    patchLeader(ctx, { reads: role.reads.filter((read) => !isReady(read)) });
  }
}

function startReadRound(ctx: StepContext): void {
  const role = leaderState(ctx);
  const { commitIndex } = ctx.state;
  if (role === undefined || role.reads.every(({ confirmation }) => confirmation !== undefined))
    return;
  if (commitIndex < role.termStart) return;
  const round = role.round + 1;
  patchLeader(ctx, {
    round,
    isBroadcastDue: true,
    reads: role.reads.map(({ id, confirmation }) => ({
      id,
      confirmation: confirmation ?? { round, index: commitIndex },
    })),
  });
}

/** Returns the latest round acknowledged by a majority, counting the leader itself. */
function majorityAckedRound(ctx: StepContext, role: LeaderRole): number {
  const acked = majorityReached(latestConfiguration(ctx.state), (id) =>
    id === ctx.state.self ? role.round : (role.progress.get(id)?.ackedRound ?? 0),
  );
  return acked ?? 0;
}
