/**
 * Advances the commit index.
 *
 * Invariants:
 * 1. The commit index never decreases.
 * 2. A leader commits by counting replicas only for entries of its own term. Earlier entries are
 *    committed indirectly (Raft paper figure 8, rule commit-only-current-term).
 * 3. A leader counts itself only up to its flushed index (rule flush-entries-before-ack).
 */
import { invariant } from '../../../proto/model/invariant.ts';
import { type LogIndex, logIndex } from '../../../proto/model/offset.ts';
import type { LogPosition } from './log.ts';
import { onConfigurationCommitted } from './membership.ts';
import { releaseReads } from './read-index.ts';
import type { LeaderRole, RaftState } from './state.ts';
import {
  latestConfiguration,
  leaderState,
  patch,
  patchLeader,
  type StepContext,
} from './step-context.ts';
import { majorityReached } from './voter.ts';

/** Records that the log is durable up to `last`, unless that entry has since been truncated. */
export function onFlushed(ctx: StepContext, last: LogPosition): void {
  const { log, flushedIndex } = ctx.state;
  if (last.index <= flushedIndex || log.termAt(last.index) !== last.term) return;
  patch(ctx, { flushedIndex: last.index });
  maybeCommit(ctx);
}

/** On a leader, commits the entries that a majority has flushed. */
export function maybeCommit(ctx: StepContext): void {
  const role = leaderState(ctx);
  if (role === undefined) return;
  const index = majorityMatchIndex(ctx.state, role);
  if (index === undefined || index <= ctx.state.commitIndex) return;
  if (index < role.termStart) return;
  advanceCommit(ctx, logIndex(index));
  if (leaderState(ctx) === undefined) return;
  // Broadcast the new commit index now instead of with the next heartbeat.
  patchLeader(ctx, { isBroadcastDue: true });
  releaseReads(ctx);
}

/** Raises the commit index to `to` and emits the newly committed entries. */
export function advanceCommit(ctx: StepContext, to: LogIndex): void {
  const { commitIndex, log, configurations } = ctx.state;
  if (to <= commitIndex) return;
  invariant(to <= log.lastIndex, 'the commit index must not pass the end of the log');
  patch(ctx, { commitIndex: to });
  ctx.effects.push({ kind: 'committed', entries: log.between(logIndex(commitIndex + 1), to) });
  for (const configuration of configurations) {
    const isNewlyCommitted = configuration.index > commitIndex && configuration.index <= to;
    if (isNewlyCommitted) onConfigurationCommitted(ctx, configuration);
  }
}

/** Returns the highest index that a majority of the voters has flushed. */
function majorityMatchIndex(state: RaftState, role: LeaderRole): number | undefined {
  return majorityReached(latestConfiguration(state), (id) =>
    id === state.self ? state.flushedIndex : (role.progress.get(id)?.match ?? 0),
  );
}
