/**
 * What replicas say to the active controller: proposals of leaders, answers to election rounds,
 * resignations. Those of one turn leave together, so that a node with thousands of partitions asks
 * once and not thousands of times.
 *
 * A round is answered again until its outcome is known here: the first answer may have reached a
 * controller that is not active any more (rule 6.5). A controller that still has answers before it is not
 * given them again: with very many rounds the repetitions alone would keep it from deciding any.
 */
import type {
  PartitionProposal,
  PromiseAnswer,
} from '../../proto/generated/highwater/peer/v1/control.ts';
import { controlMethods } from '../../proto/link/control-methods.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { BrokerEpoch, LeaderEpoch } from '../../proto/model/offset.ts';
import { oncePerTick } from '../../proto/runtime/time-slicing.ts';
import type { Effect, IsrProposal } from './core/effects.ts';
import { proposalReason } from './core/proposal-reason.ts';
import { goodPartOf, tailOf } from './good-part.ts';
import { LagMeter } from './lag-measurement.ts';
import type { PartitionDriver } from './partition-driver.ts';
import { answerTimeoutMs, type ConversationOptions, ProposalLine } from './proposal-line.ts';

/** So long a proposal waits for the bytes that it tells of. */
const evidenceMs = 50;
const reaskMs = 250;
/** Answers in one message: far below the bound of a repeated field. */
const answersMax = 5_000;

type Answer = Extract<Effect, { kind: 'answer-promise' }>;

export class ControllerChannel {
  readonly #options: ConversationOptions;
  readonly #proposals: ProposalLine;
  #answers: PromiseAnswer[] = [];
  #repeated: PromiseAnswer[] = [];
  /** Messages with answers that a controller has not taken yet. */
  readonly #untaken = new Map<NodeId, number>();
  readonly #openRounds = new Map<PartitionDriver, LeaderEpoch>();
  readonly #lag: LagMeter;
  readonly #schedule: () => void;
  #isReasking = false;
  #isClosed = false;

  constructor(options: ConversationOptions) {
    this.#options = options;
    this.#proposals = new ProposalLine(options);
    this.#lag = new LagMeter(options.clock, evidenceMs);
    this.#schedule = oncePerTick(options.clock, () => this.#flush());
  }

  propose(driver: PartitionDriver, proposal: IsrProposal): void {
    const { leaderEpoch, partitionEpoch, isr, semiSync, semiSyncReplicas, offeredTo } = proposal;
    const { reason, evidence, removedAt } = proposalReason(driver.state, proposal);
    const head = this.#head(driver, leaderEpoch);
    this.#lag.measure(driver.log, removedAt, (measured) => {
      const bytes = Array.from(
        measured,
        ([node, sum]) => [`behindBytes.${node}`, `${sum}`] as const,
      );
      const wire: PartitionProposal = {
        ...head,
        reason,
        evidence: new Map([...evidence, ...bytes]),
        partitionEpoch,
        isr,
        semiSync: semiSync === 'keep' ? 'unspecified' : semiSync,
        semiSyncReplicas,
        offeredTo,
      };
      this.#proposals.add({ driver, wire, proposal: proposal.proposal });
    });
  }

  resign(driver: PartitionDriver, leaderEpoch: LeaderEpoch): void {
    this.#proposals.add({
      driver,
      wire: { ...this.#head(driver, leaderEpoch), resigns: true },
      proposal: undefined,
    });
  }

  handOverReady(driver: PartitionDriver, successor: NodeId, leaderEpoch: LeaderEpoch): void {
    this.#proposals.add({
      driver,
      wire: { ...this.#head(driver, leaderEpoch), handedOverTo: successor },
      proposal: undefined,
    });
  }

  answerPromise(driver: PartitionDriver, answer: Answer): void {
    const { leaderEpoch } = answer;
    // The mark outlasts a place in the in-sync set that was proposed before the log was cut.
    const isSuspect = answer.isSuspect || driver.log.isDamaged;
    const { topicId, partition } = driver;
    const isRepeated = this.#openRounds.get(driver) === leaderEpoch;
    const good = goodPartOf(driver.log, { ...answer, isSuspect });
    (isRepeated ? this.#repeated : this.#answers).push({
      topicId,
      partition,
      leaderEpoch,
      ...good,
      ...tailOf(driver.log, good.storedEnd),
      logStart: driver.log.startOffset,
      suspect: isSuspect,
    });
    this.#openRounds.set(driver, leaderEpoch);
    this.#schedule();
    this.#reaskLater();
  }

  /** Another controller is active: it has to be told what the former one may have known alone. */
  activeChanged(): void {
    this.#reask();
    this.#proposals.activeChanged();
  }

  close(): void {
    this.#proposals.close();
    this.#isClosed = true;
  }

  #head(driver: PartitionDriver, leaderEpoch: LeaderEpoch): PartitionProposal {
    const { topicId, partition, state } = driver;
    return {
      topicId,
      partition,
      leaderEpoch,
      partitionEpoch: state.metadata?.partitionEpoch ?? (0 as PartitionProposal['partitionEpoch']),
      isr: [],
      semiSync: 'unspecified',
      reason: '',
      evidence: new Map(),
      semiSyncReplicas: 0,
      resigns: false,
    };
  }

  #flush(): void {
    const [answers, repeated] = [this.#answers, this.#repeated];
    this.#answers = [];
    this.#repeated = [];
    const epoch = this.#options.brokerEpoch();
    if (this.#isClosed || epoch === undefined) return;
    // To every controller: one that becomes active in the middle of a round knows them already.
    for (const controller of this.#options.links.nodeIds) {
      const isFree = !this.#untaken.has(controller);
      this.#sendAnswers(controller, epoch, isFree ? [...answers, ...repeated] : answers);
    }
  }

  #sendAnswers(at: NodeId, brokerEpoch: BrokerEpoch, all: readonly PromiseAnswer[]): void {
    const { nodeId, links } = this.#options;
    for (let i = 0; i < all.length; i += answersMax) {
      const answers = all.slice(i, i + answersMax);
      const message = { nodeId, brokerEpoch, answers };
      this.#untaken.set(at, (this.#untaken.get(at) ?? 0) + 1);
      // What is lost is sent again by the next round of questions.
      links
        .call(at, controlMethods.promiseAnswers, message, answerTimeoutMs)
        .catch(() => undefined)
        .finally(() => this.#taken(at));
    }
  }

  #taken(at: NodeId): void {
    const left = (this.#untaken.get(at) ?? 0) - 1;
    if (left > 0) this.#untaken.set(at, left);
    else this.#untaken.delete(at);
  }

  #reaskLater(): void {
    if (this.#isReasking) return;
    this.#isReasking = true;
    this.#options.clock.after(reaskMs, () => {
      this.#isReasking = false;
      this.#reask();
    });
  }

  #reask(): void {
    for (const [driver, epoch] of [...this.#openRounds]) {
      const { metadata, role } = driver.state;
      const isOpen =
        metadata?.leader === undefined &&
        metadata?.leaderEpoch === epoch &&
        role.kind !== 'stopped';
      if (isOpen && !this.#isClosed) driver.step({ kind: 'promise-asked', leaderEpoch: epoch });
      else this.#openRounds.delete(driver);
    }
  }
}
