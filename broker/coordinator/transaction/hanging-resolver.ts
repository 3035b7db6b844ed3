/**
 * Finds and ends hanging transactions: writes for which no coordinator will ever send a marker. They
 * would block committed reads forever. Verification prevents them in normal operation, but an
 * unclean election can lose a marker or a coordinator's records.
 *
 * A leader knows neither the timeout nor the transactional ID of writes that it inherited. It
 * therefore asks every coordinator about writes that stay unresolved. If one claims them, its timeout
 * will end them. If none does, they get the outcome that a coordinator remembers, or are aborted.
 *
 * A coordinator's failover can also lose the record of a write that was admitted early, and so was
 * never acknowledged. Writes that are not known to be recorded are therefore asked about at once.
 */

import type { PartitionNumber, ProducerId } from '../../../proto/model/ids.ts';
import type { TransactionMarker } from '../../../proto/records/control-batch.ts';
import { Backoff } from '../../../proto/runtime/backoff.ts';
import { type Clock, DeadlineTimer } from '../../../proto/runtime/clock.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import { type Participant, participantKinds, participantName } from './core/transaction-state.ts';
import type { InquiryResult } from './core/transitions.ts';
import type { ParticipantGuard } from './participant-guard.ts';
import type { ParticipantHosts, UnresolvedWrites } from './participant-host.ts';

export interface HangingResolverOptions {
  readonly clock: Clock;
  readonly hosts: ParticipantHosts;
  readonly guard: ParticipantGuard;
  readonly intervalMs: number;
  /** All partitions of `__transactions`. */
  readonly coordinators: readonly PartitionNumber[];
  readonly onResolved: (resolution: Resolution) => void;
}

export interface Resolution {
  readonly participant: Participant;
  readonly marker: TransactionMarker;
  /** Whether this broker knew that a coordinator had recorded the participant. */
  readonly wasRecorded: boolean;
}

interface Suspect {
  readonly participant: Participant;
  readonly writes: UnresolvedWrites;
  readonly backoff: Backoff;
  dueMs: number;
  wasRecorded: boolean;
}

/** A long but healthy transaction is asked about less and less often, down to every 12th sweep. */
const maxSweepsBetweenInquiries = 12;
const inquiryConcurrency = 8;
/** The pause before a sweep after `hurry`. Later pauses double, because a new leader may still be loading. */
const minPauseMs = 100;

export class HangingResolver {
  readonly #options: HangingResolverOptions;
  #suspects = new Map<string, Suspect>();
  /** Who claimed each producer in this sweep. Its other partitions ask that coordinator first. */
  readonly #claimants = new Map<ProducerId, PartitionNumber>();
  readonly #timer: DeadlineTimer;
  #pauseMs = minPauseMs;
  #isSweeping = false;
  #isClosed = false;

  constructor(options: HangingResolverOptions) {
    this.#options = options;
    this.#timer = new DeadlineTimer(options.clock, () => void this.#sweep());
  }

  /** Sweeps soon. Call it when a leader may have got writes that no coordinator has recorded. */
  hurry(): void {
    this.#pauseMs = minPauseMs;
    this.#schedule();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
  }

  #schedule(): void {
    if (!this.#isClosed && !this.#isSweeping)
      this.#timer.arm(this.#options.clock.now() + this.#pauseMs);
  }

  async #sweep(): Promise<void> {
    this.#isSweeping = true;
    this.#pauseMs = Math.min(2 * this.#pauseMs, this.#options.intervalMs);
    this.#suspects = this.#findSuspects(this.#options.clock.now());
    await forEachConcurrent(this.#suspects.values(), inquiryConcurrency, (suspect) =>
      // If a coordinator is unavailable or the leader has changed, the next sweep looks again.
      this.#examine(suspect).catch(() => undefined),
    );
    this.#claimants.clear();
    this.#isSweeping = false;
    this.#schedule();
  }

  #findSuspects(nowMs: number): Map<string, Suspect> {
    const { hosts, intervalMs } = this.#options;
    const policy = { minMs: 2 * intervalMs, maxMs: maxSweepsBetweenInquiries * intervalMs };
    const suspects = new Map<string, Suspect>();
    for (const kind of participantKinds)
      for (const [key, writes] of hosts[kind].unresolved()) {
        const participant = { kind, key };
        const name = `${writes.producerId} ${participantName(participant)}`;
        const known = this.#suspects.get(name);
        const isKnown = known !== undefined && known.writes.token === writes.token;
        const unknown = { participant, writes, dueMs: nowMs + intervalMs, wasRecorded: false };
        suspects.set(name, isKnown ? known : { ...unknown, backoff: new Backoff(policy) });
      }
    return suspects;
  }

  async #examine(suspect: Suspect): Promise<void> {
    const { guard, clock, onResolved } = this.#options;
    const { participant, writes } = suspect;
    const status = suspect.wasRecorded ? 'recorded' : guard.statusOf(participant, writes);
    suspect.wasRecorded = status === 'recorded';
    if (status !== 'unknown' && clock.now() < suspect.dueMs) return;
    const marker = await guard.resolve(participant, writes, async ({ token }) =>
      token === writes.token ? this.#decide(participant, writes) : undefined,
    );
    suspect.dueMs = clock.now() + suspect.backoff.nextDelayMs();
    if (marker === undefined) suspect.wasRecorded = true;
    else onResolved({ participant, marker, wasRecorded: suspect.wasRecorded });
  }

  /** Returns no marker if a coordinator claims the writes. Otherwise all of them must answer. */
  async #decide(
    participant: Participant,
    writes: UnresolvedWrites,
  ): Promise<TransactionMarker | undefined> {
    const { guard, coordinators } = this.#options;
    const { producerId, producerEpoch } = writes;
    const ask = async (coordinator: PartitionNumber): Promise<InquiryResult> => {
      const answer = await guard.inquire(coordinator, participant, writes);
      if (isClaim(answer)) this.#claimants.set(producerId, coordinator);
      return answer;
    };
    const claimant = this.#claimants.get(producerId);
    if (claimant !== undefined && isClaim(await ask(claimant))) return undefined;
    const answers = await Promise.all(coordinators.map(ask));
    if (answers.some(isClaim)) return undefined;
    return {
      producerId,
      producerEpoch,
      coordinatorEpoch: 0,
      outcome: answers.some(({ isCommit }) => isCommit) ? 'commit' : 'abort',
    };
  }
}

function isClaim({ unfinishedNumber }: InquiryResult): boolean {
  return unfinishedNumber !== undefined;
}
