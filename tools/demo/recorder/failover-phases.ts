/** Works out from recorded facts where the time of a failover went. */
import type { Election, Fact, FactOf, Failover } from '../../console/lesson-messages.ts';

interface Write {
  readonly sentMs: number;
  /** When it was acknowledged. */
  readonly atMs: number;
  readonly leaderEpoch: number | null;
}

/**
 * Returns undefined unless the election replaced a leader that had been killed, frozen or isolated.
 * `facts` are those about the election's partition and the nodes of its cluster.
 */
export function measureFailover(
  election: Election,
  facts: readonly Fact[],
  writes: readonly Write[],
): Failover | undefined {
  const { cluster, partition, leader, leaderEpoch } = election;
  const sorted = facts.toSorted((a, b) => a.atMs - b.atMs);
  const all = <Kind extends Fact['kind']>(kind: Kind) =>
    sorted.filter((fact): fact is FactOf<Kind> => fact.kind === kind);
  const states = all('partition');
  const formerLeader = states.findLast(
    (state) => state.leaderEpoch === leaderEpoch - 1 && state.leader !== null,
  )?.leader;
  const detected = states.find((state) => state.leaderEpoch === leaderEpoch);
  const elected = states.find(
    (state) => state.leaderEpoch === leaderEpoch && state.leader !== null,
  );
  const leading = all('replica').find((replica) => replica.leadingEpoch === leaderEpoch);
  if (!formerLeader || !detected || !elected || !leading) return undefined;
  const fault = all('node').findLast(
    ({ node, atMs }) => node === formerLeader && atMs < detected.atMs,
  );
  // An unclean election has no candidates. It waited for an operator.
  const isFailover =
    fault &&
    ['killed', 'frozen', 'isolated'].includes(fault.condition) &&
    election.candidates.length > 0;
  if (!isFailover) return undefined;
  const reported = all('report').findLast(
    (report) =>
      report.leaderEpoch === leaderEpoch &&
      election.candidates.some(({ node }) => node === report.node) &&
      report.atMs <= elected.atMs,
  );
  // A write that was sent after the takeover did not wait for it.
  const resumed = writes.find(
    (write) => write.leaderEpoch === leaderEpoch && write.sentMs < leading.atMs,
  );
  const milestones = [
    ['Detecting the failure', detected],
    ['Collecting log reports', reported],
    ['Electing the winner', elected],
    ['Taking over', leading],
    ['Retrying the write', resumed],
  ] as const;
  const phases = milestones.flatMap(([name, end]) => (end ? [{ name, endMs: end.atMs }] : []));
  return { kind: 'failover', atMs: fault.atMs, cluster, partition, formerLeader, leader, phases };
}
