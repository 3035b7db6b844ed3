/**
 * Keeps count of the lab's records, finds those that were lost, and checks that no guarantee was broken.
 * It goes only by the facts of the run and by what the clients were told.
 */
import type {
  AcknowledgedRecord,
  Fact,
  ReplicaState,
  Totals,
} from '../../../console/lesson-messages.ts';
import { capitalize, formatNodes } from '../../recorder/wording.ts';
import type { Journal } from './journal.ts';
import { formatNames, partitionName } from './records.ts';

/** A record at its place in the log. Its epoch tells it from another that later takes the same offset. */
export type Placed = AcknowledgedRecord & { readonly offset: number; readonly leaderEpoch: number };

function holds({ logEnd, epochs }: ReplicaState, { offset, leaderEpoch }: Placed): boolean {
  return offset < logEnd && epochs.findLast(([, from]) => from <= offset)?.[0] === leaderEpoch;
}

export class Ledger {
  /** The first broken guarantee. */
  violation: string | undefined;
  readonly #journal: Journal;
  readonly #replicas: number;
  readonly #counts = { sent: 0, failed: 0 };
  readonly #acknowledged: Placed[] = [];
  readonly #read = new Map<string, Placed>();
  readonly #leaders = new Map<number, number>();
  /** The latest log of each replica. */
  readonly #logs = new Map<number, ReplicaState>();
  /** The latest high watermark of each epoch's leader. */
  readonly #watermarks = new Map<number, number>();
  /** The nodes that have ever lost storage. Some may have caught up since, so this errs towards silence. */
  readonly #losers = new Set<number>();
  #lost: readonly Placed[] = [];
  /** The log of the latest leader, as it took over. */
  #takeover: ReplicaState | undefined;
  #lowestMinIsr = Infinity;
  #wasForced = false;

  constructor(journal: Journal, replicas: number) {
    this.#journal = journal;
    this.#replicas = replicas;
  }

  /** Those that have been lost are left out, because no read can return them. */
  get acknowledgedNames(): string[] {
    return this.#acknowledged
      .filter((record) => !this.#lost.includes(record))
      .map(({ value }) => value);
  }

  onSent(): void {
    this.#counts.sent++;
    this.#addTotals();
  }

  onFailed(): void {
    this.#counts.failed++;
    this.#addTotals();
  }

  onAcknowledged(record: Placed): void {
    this.#acknowledged.push(record);
    // A leader that has been replaced may not know it yet.
    if (this.#isMissing(record)) this.#audit();
    else this.#addTotals();
  }

  onRead(record: Placed): void {
    this.#read.set(record.value, record);
    this.#addTotals();
  }

  onStorageLost(node: number): void {
    this.#losers.add(node);
  }

  observe(fact: Fact): void {
    // An operator's unclean election has no candidates, and gives up every guarantee.
    if (fact.kind === 'election' && fact.candidates.length === 0) this.#wasForced = true;
    if (fact.kind === 'partition')
      this.#lowestMinIsr = Math.min(this.#lowestMinIsr, fact.minInsyncReplicas);
    if (fact.kind !== 'replica') return;
    const { leadingEpoch: epoch, node, logEnd, watermark } = fact;
    const hasShrunk = logEnd < (this.#logs.get(node)?.logEnd ?? 0);
    this.#logs.set(node, fact);
    if (hasShrunk) this.#audit();
    if (epoch === null) return;
    this.#watermarks.set(epoch, watermark);
    const leader = this.#leaders.get(epoch) ?? node;
    if (leader !== node)
      this.violation ??= `${formatNodes([leader, node])} have both led epoch ${epoch}`;
    this.#leaders.set(epoch, leader);
    if (epoch <= (this.#takeover?.leadingEpoch ?? 0)) return;
    this.#takeover = fact;
    this.#audit();
  }

  #isMissing(record: Placed): boolean {
    return this.#isPassedOver(record) || !this.#logs.values().some((log) => holds(log, record));
  }

  /** Whether a later leader has taken over without the record. */
  #isPassedOver(record: Placed): boolean {
    const log = this.#takeover;
    return log !== undefined && record.leaderEpoch < (log.leadingEpoch ?? 0) && !holds(log, record);
  }

  #audit(): void {
    const known = new Set(this.#lost);
    this.#lost = this.#acknowledged.filter((record) => this.#isMissing(record));
    const added = this.#lost.filter((record) => !known.has(record));
    this.#check([...added, ...[...this.#read.values()].filter((each) => this.#isMissing(each))]);
    if (added.length > 0 || this.#lost.length !== known.size) {
      const { length: acknowledged } = this.#acknowledged;
      const about = { atMs: this.#journal.elapsedMs, cluster: '', partition: partitionName };
      this.#journal.add({ kind: 'audit', ...about, acknowledged, lost: this.#lost });
    }
    this.#addTotals();
    if (added.length > 0) this.#tellLoss(added);
  }

  /** A record that was read was committed, and so is as safe as one that was acknowledged at `all`. */
  #check(missing: readonly Placed[]): void {
    const copies = { all: this.#lowestMinIsr, 'semi-sync': Math.floor(this.#replicas / 2) + 1 };
    const broken = missing.find(
      ({ acks }) =>
        (acks === 'all' && this.#losers.size < copies.all) ||
        // With one copy, it is acks=leader by another name.
        (acks === 'semi-sync' && this.#replicas > 1 && this.#losers.size < copies['semi-sync']),
    );
    if (broken === undefined || this.#wasForced) return;
    const who = this.#isPassedOver(broken)
      ? `the leader of epoch ${this.#takeover?.leadingEpoch}`
      : 'every replica';
    this.violation ??= `record ${broken.value} had the guarantee of acks=${broken.acks}, but ${who} lacks it`;
  }

  #tellLoss(records: readonly Placed[]): void {
    const levels = [...new Set(records.map(({ acks }) => `acks=${acks}`))].join(' and ');
    const names = formatNames(records.map(({ value }) => value));
    const [are, them] = records.length === 1 ? ['is', 'it'] : ['are', 'them'];
    const where = records.every((record) => this.#isPassedOver(record))
      ? `The new leader, node ${this.#takeover?.node}, does not have ${them}.`
      : `No replica has ${them} any more.`;
    const wasUncopied = ({ acks, offset, leaderEpoch }: Placed): boolean =>
      acks === 'leader' && offset >= (this.#watermarks.get(leaderEpoch) ?? 0);
    const cause = records.every(wasUncopied)
      ? `At acks=leader, the old leader answered without waiting for a follower to copy ${them}.`
      : 'That takes wiped disks, power cuts with flush=os, or a forced election.';
    this.#journal.tell([
      'loss',
      `${capitalize(names)} ${are} lost, although acknowledged at ${levels}.`,
      `${where} ${cause} The producer was told that all was well, so it will not send ${them} again.`,
    ]);
  }

  #addTotals(): void {
    const totals: Omit<Totals, 'kind' | 'atMs'> = {
      ...this.#counts,
      acknowledged: this.#acknowledged.length,
      read: this.#read.size,
      lost: this.#lost.length,
    };
    this.#journal.add({ kind: 'totals', atMs: this.#journal.elapsedMs, ...totals });
  }
}
