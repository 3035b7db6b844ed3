/**
 * Sends proposals and linearizable reads to the quorum, and checks the responses against the
 * committed log. An acknowledged proposal is at the returned index, a rejected one is absent, none
 * is committed twice, and a read sees everything acknowledged before it began.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import type { CommittedLog } from '../checkers/raft.ts';
import { Violation, type World } from '../world.ts';
import type { Member } from './member.ts';
import type { QuorumSwarm } from './swarm.ts';

export class Workload {
  acknowledged = 0;
  reads = 0;
  readonly #world: World;
  readonly #members: readonly Member[];
  readonly #committed: CommittedLog;
  readonly #random: SeededRandom;
  readonly #everyMs: number;
  /** Proposals that failed with outcome `not-written`. */
  readonly #rejected = new Set<string>();
  #proposed = 0;
  #lastAcknowledged = 0;
  #isStopped = false;
  /**
   * Acknowledgements in the current event. They are checked after it, once the committed log is
   * updated.
   */
  readonly #uncheckedAcks: { readonly text: string; readonly index: number }[] = [];

  constructor(
    world: World,
    members: readonly Member[],
    options: { readonly committed: CommittedLog; readonly swarm: QuorumSwarm },
  ) {
    this.#world = world;
    this.#members = members;
    this.#committed = options.committed;
    this.#everyMs = options.swarm.proposeEveryMs;
    this.#random = world.random.fork('workload');
  }

  async run(): Promise<void> {
    while (!this.#isStopped) {
      await this.#world.sleep(1 + this.#random.below(2 * this.#everyMs));
      const member = this.#target();
      if (member === undefined) continue;
      if (this.#random.below(4) === 0) void this.#read(member);
      else void this.#propose(member);
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Sends one proposal to the leader and returns whether it was acknowledged. */
  async proposeAtLeader(): Promise<boolean> {
    const member = this.#leaders()[0];
    return member === undefined ? false : this.#propose(member);
  }

  /** Called after every event. */
  check(): void {
    for (const { text, index } of this.#uncheckedAcks.splice(0)) {
      const entry = this.#committed.entries[index - 1]?.entry;
      const data = entry?.body.kind === 'command' ? Buffer.from(entry.body.data).toString() : '';
      if (data !== text) {
        throw new Violation('acknowledged-is-committed', `${text} is not at ${index}`);
      }
    }
  }

  /** Checks that the final log holds no duplicate or rejected proposal. */
  checkHistory(): void {
    const seen = new Set<string>();
    for (const { entry } of this.#committed.entries) {
      if (entry.body.kind !== 'command') continue;
      const text = Buffer.from(entry.body.data).toString();
      if (seen.has(text)) throw new Violation('applied-once', `${text} is committed twice`);
      if (this.#rejected.has(text))
        throw new Violation('rejected-not-committed', `${text} was rejected but is committed`);
      seen.add(text);
    }
  }

  async #propose(member: Member): Promise<boolean> {
    const text = `change ${++this.#proposed} ${'x'.repeat(this.#random.below(60))}`;
    const { quorum } = member;
    if (quorum === undefined) return false;
    try {
      const index = await quorum.propose(Buffer.from(text));
      this.#uncheckedAcks.push({ text, index });
      this.acknowledged++;
      this.#lastAcknowledged = Math.max(this.#lastAcknowledged, index);
      return true;
    } catch (caught) {
      const error = HighwaterError.from(caught);
      this.#world.reach(`propose ${error.code}`);
      if (error.outcome === 'not-written') this.#rejected.add(text);
      return false;
    }
  }

  async #read({ quorum }: Member): Promise<void> {
    const before = this.#lastAcknowledged;
    try {
      const index = await quorum?.readIndex();
      if (index !== undefined && index < before) {
        this.#world.fail(
          'linearizable-read',
          `a read saw ${index}, ${before} was acknowledged before`,
        );
      }
      this.reads++;
    } catch (caught) {
      this.#world.reach(`read ${HighwaterError.from(caught).code}`);
    }
  }

  /**
   * Usually picks a member that considers itself leader, even a stale one; otherwise any member.
   */
  #target(): Member | undefined {
    const running = this.#members.filter((member) => member.isRunning);
    const leaders = this.#leaders();
    const from = leaders.length > 0 && this.#random.below(8) > 0 ? leaders : running;
    return from[this.#random.below(Math.max(1, from.length))];
  }

  #leaders(): readonly Member[] {
    return this.#members.filter(
      (member) => member.isRunning && member.quorum?.state.role.kind === 'leader',
    );
  }
}
