/** What is different in the round that a recovered quorum begins with: its sets and settings may be outdated. */
import type { HostedPartition } from '../../../proto/metadata/image.ts';
import { minimumOf, semiSyncWanted } from '../../../proto/metadata/partition-fault.ts';
import type { ElectionRound, RoundAnswer } from './election-round.ts';

/** How long it waits for replicas that may have been in sync in what was forgotten. */
const holdersGraceMs = 30_000;
/**
 * How long for the rest, since a lower minimum or other replicas may be forgotten too. All brokers begin fenced:
 * those that run have reported by then.
 */
const reportGraceMs = 5_000;

/** Every replica is waited for, also a fenced one. */
export function recoveryTerms(
  hosted: HostedPartition,
  answers: readonly RoundAnswer[],
): Pick<ElectionRound, 'reachable' | 'graceMs' | 'hasStaleSets' | 'mayLackHolders'> {
  const mayLackHolders = lacksHolders(hosted, answers);
  const graceMs = mayLackHolders ? holdersGraceMs : reportGraceMs;
  return { reachable: hosted.partition.replicas, graceMs, hasStaleSets: true, mayLackHolders };
}

/**
 * It is not known who was in sync last, nor whether `semi-sync` was used. What was acknowledged is
 * on as many replicas as the minimum says, or k: only with fewer of them missing has one that holds it answered. One
 * that has never verified an epoch, and is not new, is missing too: a forgotten move may have deleted its log.
 */
function lacksHolders(
  { topic, partition }: HostedPartition,
  answers: readonly RoundAnswer[],
): boolean {
  const { replicas, adding, suspects } = partition;
  const k = semiSyncWanted(topic, partition);
  const holders = Math.min(minimumOf(topic, partition), k === 0 ? Infinity : k);
  const trusted = answers.filter(
    ({ nodeId, isSuspect, verifiedEpoch }) =>
      !isSuspect && !suspects.includes(nodeId) && (verifiedEpoch > 0 || adding.includes(nodeId)),
  );
  return replicas.length - trusted.length >= holders;
}
