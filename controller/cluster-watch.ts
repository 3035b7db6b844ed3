/**
 * Runs what a controller does by itself: sessions of silent brokers end, election rounds are decided,
 * leaderships move off brokers that go and back to the preferred ones.
 *
 * Every controller keeps sessions and round answers, since brokers speak to all of them; only the
 * active one decides. Its own stalls are nobody's silence: time counts only as far as this process was
 * able to listen (rule 6.8).
 */
import { deltaBetween } from '../proto/metadata/delta.ts';
import type { BrokerImage, MetadataImage } from '../proto/metadata/image.ts';
import { HighwaterError } from '../proto/model/errors.ts';
import type { NodeId } from '../proto/model/ids.ts';
import type { BrokerEpoch } from '../proto/model/offset.ts';
import { type Clock, DeadlineTimer } from '../proto/runtime/clock.ts';
import type { PeerIdentity } from '../proto/runtime/link.ts';
import type { Logger } from '../proto/runtime/logger.ts';
import type { ProbeResult } from './broker-probe.ts';
import type { Decision, DecisionQueue } from './decision-queue.ts';
import type { AppliedChange, MetadataStateMachine, MetadataWatcher } from './metadata-machine.ts';
import type { RoundRules } from './state/core/election-round.ts';
import { decideElections } from './state/core/elections.ts';
import { noteDisk } from './state/core/moves-state.ts';
import { hasEnded } from './state/core/registration.ts';
import { type PromiseAnswer, takeAnswers } from './state/core/rounds.ts';
import { heard, linkBroke, listen, soonestEndMs } from './state/core/sessions.ts';
import {
  createUpkeep,
  decideUpkeep,
  defaultUpkeep,
  followImage,
  isUpkeepDue,
  type UpkeepState,
} from './state/core/upkeep.ts';

export interface ClusterMonitorOptions {
  readonly machine: MetadataStateMachine;
  readonly queue: DecisionQueue;
  readonly isActive: () => boolean;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly sessionMs: number;
  readonly roundRules: RoundRules | undefined;
  /** Absent: that of `defaultUpkeep`. */
  readonly fenceBatchSize?: number | undefined;
  /** Dials a broker whose connection broke. */
  readonly probe: (broker: BrokerImage) => Promise<ProbeResult>;
}

type PeerProcess = Pick<PeerIdentity, 'nodeId' | 'incarnationId'>;

/** How late the end of a session is noticed at most, as a share of it; a broken connection is noticed at once. */
const tickShare = 0.1;
const tickMsMax = 200;

export class ClusterMonitor implements MetadataWatcher {
  readonly upkeep: UpkeepState;
  readonly #options: ClusterMonitorOptions;
  readonly #tickMs: number;
  #image: MetadataImage;
  #listenedAtMs: number;
  /** One run of decisions at a time. */
  #isDeciding = false;
  readonly #timer: DeadlineTimer;
  #isClosed = false;

  constructor(options: ClusterMonitorOptions) {
    this.#options = options;
    this.#image = options.machine.image;
    this.#listenedAtMs = options.clock.now();
    this.#timer = new DeadlineTimer(options.clock, () => this.#tick());
    const {
      sessionMs,
      roundRules,
      fenceBatchSize: releasedAtOnce = defaultUpkeep.releasedAtOnce,
    } = options;
    this.#tickMs = Math.min(tickMsMax, tickShare * sessionMs);
    this.upkeep = createUpkeep({
      ...defaultUpkeep,
      sessionMs,
      releasedAtOnce,
      ...(roundRules === undefined ? {} : { roundRules }),
    });
    options.machine.watch(this);
  }

  start(): void {
    this.#arm();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
  }

  /** A new active controller does at once what the former one left: it may have died with a leader. */
  onActive(): void {
    this.#look();
  }

  /**
   * Only the registered incarnation is heard. An epoch that no registration has given out would outrank all
   * that follow, and their sessions would end whatever they said. Only a heartbeat tells of the disk.
   */
  recordContact(nodeId: NodeId, brokerEpoch: BrokerEpoch, isDiskFull?: boolean): void {
    if (this.#image.brokers.get(nodeId)?.brokerEpoch !== brokerEpoch) return;
    // A word counts from when it came, not from the last tick: its session would end too early.
    this.#listen();
    heard(this.upkeep.sessions, nodeId, brokerEpoch);
    if (isDiskFull !== undefined) noteDisk(this.upkeep.moves, nodeId, isDiskFull);
  }

  /**
   * The connection to a process is gone: if it is a registered broker, it is dialled at once. Another process
   * may go by its node id, such as an earlier one, or one that was refused: its end says nothing. Where a side
   * gave it up because nothing was heard, that is no more than silence, and the session decides about silence.
   */
  onLinkDown({ nodeId, incarnationId }: PeerProcess, isSilent = false): void {
    const broker = this.#image.brokers.get(nodeId);
    if (broker?.incarnationId !== incarnationId || hasEnded(broker)) return;
    if (this.#isClosed) return;
    this.#listen();
    if (!isSilent) linkBroke(this.upkeep.sessions, nodeId, false);
    this.#arm();
    void this.#options.probe(broker).then((result) => this.#probed(broker, result));
  }

  #probed({ nodeId, brokerEpoch }: BrokerImage, result: ProbeResult): void {
    if (this.#image.brokers.get(nodeId)?.brokerEpoch !== brokerEpoch) return;
    if (result === 'there') this.recordContact(nodeId, brokerEpoch);
    else if (result === 'gone') linkBroke(this.upkeep.sessions, nodeId, true);
    if (result === 'gone' && this.#options.isActive()) this.#look();
  }

  /** Takes a broker's answers; what they decide is committed at once. */
  onElectionReports(
    from: { readonly nodeId: NodeId; readonly brokerEpoch: BrokerEpoch },
    answers: readonly PromiseAnswer[],
  ): void {
    const { rounds } = this.upkeep;
    const touched = takeAnswers(rounds, this.#image, from, answers);
    if (touched.length === 0 || !this.#options.isActive()) return;
    const nowMs = this.#options.clock.now();
    void this.#decide((image) => decideElections(rounds, image, touched, nowMs));
  }

  onChange({ image }: AppliedChange): void {
    this.#follow(image);
  }

  onRestored(image: MetadataImage): void {
    this.#follow(image);
  }

  #follow(image: MetadataImage): void {
    followImage(this.upkeep, deltaBetween(this.#image, image), this.#options.clock.now());
    this.#image = image;
    if (this.#options.isActive()) this.#look();
  }

  #arm(): void {
    if (this.#isClosed) return;
    const endsMs = soonestEndMs(this.upkeep.sessions, this.#image);
    const waitMs = endsMs >= 0 ? Math.min(this.#tickMs, endsMs + 1) : this.#tickMs;
    this.#timer.arm(this.#options.clock.now() + waitMs);
  }

  #tick(): void {
    this.#listen();
    if (this.#options.isActive()) this.#look();
    this.#arm();
  }

  /** The time since the last look counts as far as this process was able to listen. */
  #listen(): void {
    const nowMs = this.#options.clock.now();
    listen(this.upkeep.sessions, Math.min(nowMs - this.#listenedAtMs, 2 * this.#tickMs));
    this.#listenedAtMs = nowMs;
  }

  /** Decides what is due until nothing is left to do. */
  #look(): void {
    const { clock } = this.#options;
    if (this.#isDeciding || !isUpkeepDue(this.upkeep, this.#image, clock.now())) return;
    this.#isDeciding = true;
    const run = async (): Promise<void> => {
      let isDue = true;
      while (isDue && !this.#isClosed) {
        isDue = await this.#decide((image) => decideUpkeep(this.upkeep, image, clock.now()));
      }
      this.#isDeciding = false;
    };
    void run();
  }

  /** True if something was committed. */
  async #decide(decision: Decision<unknown>): Promise<boolean> {
    let isLost = false;
    try {
      const { isChange } = await this.#options.queue.decide(decision);
      return isChange;
    } catch (caught) {
      isLost = true;
      const { code, message } = HighwaterError.from(caught);
      this.#options.logger.warn(
        'decision-lost',
        'A decision of the controller was not committed; it is made again.',
        { code, message },
      );
      return false;
    } finally {
      // The election of a leader is waited for: no longer than its grace lasts.
      const { graceEndsMs } = this.upkeep.rounds;
      // What was lost would be lost again at once, as long as the quorum takes nothing: that waits for the tick.
      const isFutile = isLost && graceEndsMs <= this.#options.clock.now();
      if (!this.#isClosed && !isFutile && graceEndsMs < Infinity) this.#timer.arm(graceEndsMs);
    }
  }
}
