/**
 * Proof that a replica still led when it was asked, for linearizable reads (rule 6.7): without it a
 * leader that was deposed and has not heard could tell of a past that others have moved on from.
 *
 * A round of the controllers, begun after the question, tells how far was committed. If the metadata up
 * to there still names this replica as leader of its epoch, nobody had led a later one by then, so nobody
 * had acknowledged anything that this replica does not have. Its watermark must have reached the start of
 * its epoch, since what earlier leaders acknowledged lies below that. It must also have reached the
 * log end as of the request, because `semi-sync` and `leader` writes are acknowledged above it.
 *
 * All questions that come while a round is under way share the next one.
 *
 * Invariant: nothing here refers to a question that was withdrawn. A round may take seconds, and no bound counts what
 * callers have given up.
 */
import { partitionOf } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { LeaderEpoch, Offset, Revision } from '../../proto/model/offset.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Leadership, Partition } from '../replication/partition.ts';
import { awaitRevision } from './await-revision.ts';
import type { MetadataSource } from './metadata-source.ts';
import { watchMoves } from './watch-moves.ts';

/** What the proof rests on. */
export interface LeadershipProofOptions {
  readonly nodeId: NodeId;
  readonly source: MetadataSource;
  readonly clock: Clock;
  /** Asks a majority of the controllers how far the metadata is committed. */
  readonly committed: (deadlineMs: number) => Promise<Revision>;
}

/** The replica that is asked. */
export type ProvedReplica = Pick<
  Partition,
  'topicId' | 'partition' | 'leadership' | 'latestOffset' | 'logEndOffset' | 'onceChanged'
>;

export interface AskedProof {
  /** Resolves if the replica led after the question, and knows where its log ends. */
  readonly done: Promise<void>;
  /** Rejects it, unless it is settled. */
  readonly withdraw: () => void;
}

/** Who is asked for proofs. */
export type Prover = Pick<LeadershipProof, 'ask'>;

interface Question {
  readonly replica: ProvedReplica;
  /** The log end offset and leader epoch when the request arrived. */
  readonly logEnd: Offset;
  readonly leaderEpoch: LeaderEpoch | undefined;
  readonly giveUpMs: number;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
  stopWaiting: () => void;
}

/** A proof that takes longer is given up; the reader asks again. */
const proofMsMax = 5_000;

/** One for all: a call may withdraw thousands, and each error would cost a stack trace. */
const withdrawn = new HighwaterError('CANCELLED', 'the proof is not wanted any more');

export class LeadershipProof {
  readonly #options: LeadershipProofOptions;
  #round: Promise<unknown> = Promise.resolve();
  /** Those of the round that has not begun. */
  #next: Set<Question> | undefined;

  constructor(options: LeadershipProofOptions) {
    this.#options = options;
  }

  ask(replica: ProvedReplica): AskedProof {
    const round = (this.#next ??= this.#planRound());
    const giveUpMs = this.#options.clock.now() + proofMsMax;
    let question: Question;
    const done = new Promise<void>((resolve, reject) => {
      question = {
        replica,
        logEnd: replica.logEndOffset,
        leaderEpoch: replica.leadership?.epoch,
        giveUpMs,
        resolve,
        reject,
        stopWaiting: () => round.delete(question),
      };
      round.add(question);
    });
    const withdraw = (): void => {
      question.stopWaiting();
      question.reject(withdrawn);
    };
    return { done, withdraw };
  }

  #planRound(): Set<Question> {
    const questions = new Set<Question>();
    const committed = this.#round.then(() => {
      this.#next = undefined;
      return this.#options.committed(proofMsMax);
    });
    this.#round = committed.catch(() => undefined);
    void this.#answer(questions, committed);
    return questions;
  }

  async #answer(questions: Set<Question>, committed: Promise<Revision>): Promise<void> {
    try {
      const wanted = await committed;
      await awaitRevision(this.#options, wanted, this.#options.clock.now() + proofMsMax);
      for (const question of questions) this.#judge(question);
    } catch (error) {
      for (const { reject } of questions) reject(error);
    }
    questions.clear();
  }

  #judge(question: Question): void {
    const { nodeId, source } = this.#options;
    const { topicId, partition, leadership } = question.replica;
    const committed = partitionOf(source.image, topicId, partition);
    const leads = committed?.leader === nodeId && committed.leaderEpoch === leadership?.epoch;
    this.#settle(question, leads ? leadership : undefined);
  }

  /** A new leader learns from its followers what was acknowledged before it. */
  #settle(question: Question, proved: Leadership | undefined): void {
    const { clock } = this.#options;
    const { replica, giveUpMs, resolve, reject } = question;
    // Deposed while it waited, it has a watermark and does not know any more where the log ends.
    if (proved === undefined || replica.leadership !== proved)
      return reject(new HighwaterError('NOT_LEADER', 'the replica leads no more'));
    // After a re-election, everything acknowledged before the request is below the new epoch's start.
    const required = proved.epoch === question.leaderEpoch ? question.logEnd : proved.epochStart;
    if (replica.latestOffset !== undefined && replica.latestOffset >= required) return resolve();
    if (clock.now() >= giveUpMs)
      return reject(
        new HighwaterError(
          'NOT_CAUGHT_UP',
          `the high watermark did not reach offset ${required} within ${proofMsMax} ms; a follower may be down or lagging`,
        ),
      );
    const watch = watchMoves([replica], clock, giveUpMs - clock.now());
    let isWanted = true;
    question.stopWaiting = () => {
      isWanted = false;
      watch.end();
    };
    void watch.over.then(() => {
      if (isWanted) this.#settle(question, proved);
    });
  }
}

/** For one call: what it has asked for is withdrawn when its caller has gone. */
export function proverUntil(signal: AbortSignal, prover: Prover): Prover {
  const asked: AskedProof[] = [];
  const withdrawAll = (): void => {
    for (const proof of asked) proof.withdraw();
  };
  return {
    ask(replica) {
      if (asked.length === 0) listenForAbort(signal, withdrawAll);
      const proof = prover.ask(replica);
      asked.push(proof);
      return proof;
    },
  };
}
