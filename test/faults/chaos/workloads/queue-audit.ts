/** Checks what the workers of a key-ordered queue saw against the final log and its dead letters. */

/**
 * A delivery took place between `requestedAtMs` and `atMs`, which a frozen worker can put far apart.
 * `acking` precedes an acknowledgement. Without a later `acked` or `refused`, its outcome is unknown.
 */
export type QueueEvent = { readonly position: string; readonly atMs: number } & (
  | { readonly kind: 'delivered'; readonly requestedAtMs: number; readonly isPrefetched?: boolean }
  | { readonly kind: 'acking' | 'acked' | 'refused' | 'early' }
);

export interface LoggedJob {
  readonly position: string;
  readonly key: string;
}

const maxViolations = 20;

/** `log` must list the jobs of each key in offset order. */
export function auditQueue(
  log: readonly LoggedJob[],
  events: readonly QueueEvent[],
  dead: ReadonlySet<string>,
): string[] {
  const byPosition = Map.groupBy(events, ({ position }) => position);
  const lastOfKey = new Map<string, JobHistory>();
  const violations: string[] = [];
  for (const { position, key } of log) {
    const job = summarize(byPosition.get(position) ?? [], dead.has(position));
    const previous = lastOfKey.get(key);
    lastOfKey.set(key, job);
    const checks = {
      'was neither acknowledged nor dead-lettered': !job.mayBeAcked && !job.isDead,
      'was delivered after a confirmed acknowledgement': job.lastRequestedMs > job.ackedMs,
      'was delivered before its time': job.wasEarly,
      'was delivered before the previous job of its key had finished':
        previous !== undefined && job.firstDeliveredMs < earliestFinishMs(previous),
    };
    for (const [text, isViolated] of Object.entries(checks))
      if (isViolated) violations.push(`${position} ${text}`);
  }
  return violations.slice(0, maxViolations);
}

type JobHistory = ReturnType<typeof summarize>;

/** The first time of something that never happened is Infinity, and the last is -Infinity. */
function summarize(events: readonly QueueEvent[], isDead: boolean) {
  const times = (wanted: QueueEvent['kind']) =>
    events.filter(({ kind }) => kind === wanted).map(({ atMs }) => atMs);
  return {
    isDead,
    wasEarly: times('early').length > 0,
    mayBeAcked: times('acking').length > times('refused').length,
    firstDeliveredMs: Math.min(...times('delivered')),
    lastRequestedMs: Math.max(
      ...events.flatMap((event) => (event.kind === 'delivered' ? event.requestedAtMs : [])),
    ),
    firstAckingMs: Math.min(...times('acking')),
    ackedMs: Math.min(...times('acked')),
  };
}

function earliestFinishMs({ isDead, lastRequestedMs, firstAckingMs }: JobHistory): number {
  return isDead ? lastRequestedMs : Math.max(lastRequestedMs, firstAckingMs);
}
