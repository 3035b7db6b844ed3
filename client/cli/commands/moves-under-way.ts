/** Planned moves, some at a time: begins them, follows them, and tells what becomes of each. */
import { HighwaterError } from '../../../proto/model/errors.ts';
import { isCopy, type PlannedMove } from '../../admin/core/spread-plan.ts';
import { isHeldUp, type ReassignmentInfo } from '../../admin/reassignments.ts';
import type { Client } from '../../client.ts';
import { abbreviateList, formatPartition } from '../../metadata/cluster-view.ts';
import type { Output } from '../output.ts';

/** Of one move, and no reason to leave the others: it was placed anew, its topic is gone, or its broker has died. */
const refusals = ['INVALID_REASSIGNMENT', 'UNKNOWN_TOPIC', 'UNKNOWN_PARTITION'];
/** Looks after which somebody who is told nothing new is told that it goes on. */
const quietLooksMax = 120;

export class MovesUnderWay {
  readonly #client: Client;
  readonly #output: Output;
  readonly #atOnceMax: number;
  #planned: PlannedMove[] = [];
  /** By partition, those included that others have begun. */
  #running = new Map<string, ReassignmentInfo>();
  /** Partitions whose present hindrance was told. */
  readonly #told = new Set<string>();
  #begun = 0;
  #isStuck = false;
  #quietLooks = 0;

  constructor(client: Client, output: Output, atOnceMax: number) {
    this.#client = client;
    this.#output = output;
    this.#atOnceMax = atOnceMax;
  }

  get begun(): number {
    return this.#begun;
  }

  /** Nothing was done since the last look, and every move is held up. */
  get isStuck(): boolean {
    return this.#isStuck;
  }

  plan(moves: readonly PlannedMove[]): void {
    this.#planned = [...moves];
  }

  /** Looks at what runs, and begins what there is room for. False: all is done. */
  async goOn(signal: AbortSignal): Promise<boolean> {
    const begunBefore = this.#begun;
    this.#follow(await this.#client.admin.reassignments({ signal }));
    // Moves that wait leave their turns to others. Those to the same disk would all begin, and share what room is made.
    const full = new Set([...this.#running.values()].flatMap((move) => move.waitsForRoom));
    for (;;) {
      const at = this.#planned.findIndex((move) => !addsTo(move, full));
      const next = this.#planned[at];
      // Another order of the same replicas copies nothing, and is done at once.
      if (next === undefined || (isCopy(next) && !this.#hasRoom())) break;
      await this.#begin(next, signal);
      this.#planned.splice(at, 1);
    }
    const running = [...this.#running.values()];
    this.#isStuck = this.#begun === begunBefore && running.every(isHeldUp);
    if (++this.#quietLooks > quietLooksMax) this.#tell(`still ${this.#statusLine()}`);
    this.#output.status(running.length === 0 ? '' : this.#statusLine());
    return running.length > 0;
  }

  /** For whoever leaves now: what nobody has to wait for, and what can be done about it. */
  tellWhatGoesOn(): void {
    if (this.#running.size === 0) return;
    const output = this.#output;
    const fenced = new Set<number>();
    output.note('No more moves are begun. These go on by themselves:');
    for (const [name, { replicas, waitsFor, hindrance }] of this.#running) {
      const condition = waitsFor.length === 0 ? '' : `, once node ${waitsFor.join(', ')} is back`;
      const why = hindrance === undefined ? '' : `; it ${hindrance}`;
      output.note(`  ${name} to ${replicas.join(',')}${condition}${why}`);
      for (const node of waitsFor) fenced.add(node);
    }
    const growing = [...this.#running].flatMap(([name, { isGrowing }]) =>
      isGrowing ? [name] : [],
    );
    const which = growing.length === this.#running.size ? '' : `: ${growing.join(', ')}`;
    if (growing.length > 0)
      output.note(`highwater cluster reassign TOPIC/PARTITION --cancel takes one back${which}.`);
    for (const node of fenced)
      output.note(
        `highwater cluster remove ${node} finds other places, if that node is lost for good.`,
      );
    output.note('highwater cluster spread goes on with the rest.');
  }

  /** What waits copies nothing either, and must not hold up the others. */
  #hasRoom(): boolean {
    const copying = [...this.#running.values()].filter((move) => !isHeldUp(move));
    return copying.length < this.#atOnceMax;
  }

  #follow(found: readonly ReassignmentInfo[]): void {
    const before = this.#running;
    this.#running = new Map(found.map((one) => [formatPartition(one), one]));
    let left = this.#running.size + this.#planned.length;
    const over = [...before].filter(([name]) => !this.#running.has(name));
    left += over.length;
    for (const [name, move] of over) this.#tell(`${name}: ${this.#endOf(move)}, ${--left} left`);
    for (const [name, { replicas, waitsFor, hindrance }] of this.#running) {
      const known = before.get(name);
      if (known === undefined) this.#tell(`${name}: on its way to ${replicas.join(',')} already`);
      if (waitsFor.length > 0 && known?.waitsFor.join() !== waitsFor.join())
        this.#tell(`${name}: waits for node ${waitsFor.join(', ')}, which is fenced`);
      // Not at the first look: in each hand-over a partition has no leader for a moment.
      if (hindrance === undefined || hindrance !== known?.hindrance) this.#told.delete(name);
      else if (!this.#told.has(name)) {
        this.#told.add(name);
        this.#tell(`${name}: ${hindrance}`);
      }
    }
  }

  /** The list of moves has brought the client up to date. */
  #endOf(move: ReassignmentInfo): string {
    const replicas = this.#client.replicasOf(move)?.join(',');
    if (replicas === undefined) return 'its topic is deleted';
    return replicas === move.replicas.join(',')
      ? 'done'
      : `taken back or replaced; it is on ${replicas}`;
  }

  async #begin({ topic, partition, from, to }: PlannedMove, signal: AbortSignal): Promise<void> {
    const name = formatPartition({ topic, partition });
    const move = {
      topic,
      partition,
      replicas: to,
      waitsFor: [],
      waitsForRoom: [],
      isGrowing: true,
    };
    const wasRunning = this.#running.has(name);
    // Known before it is asked for: who gives up during the call is told of it as well.
    if (isCopy({ from, to }) && !wasRunning) this.#running.set(name, move);
    try {
      // A plan may be hours old, and a move names all replicas: it would drop those that somebody has added since.
      await this.#client.admin.reassign({ topic, partition }, to, {
        expectedReplicas: from,
        signal,
      });
      this.#begun++;
      this.#tell(`${name}: ${from.join(',')} → ${to.join(',')}`);
    } catch (caught) {
      const { code, message, mayHaveBeenApplied } = HighwaterError.from(caught);
      if (!mayHaveBeenApplied && !wasRunning) this.#running.delete(name);
      if (!refusals.includes(code)) throw caught;
      this.#tell(`not begun: ${message}`);
    }
  }

  #tell(line: string): void {
    this.#quietLooks = 0;
    this.#output.note(line);
  }

  #statusLine(): string {
    return `${abbreviateList([...this.#running.keys()])} on the way, ${this.#planned.length} to begin`;
  }
}

function addsTo({ from, to }: PlannedMove, nodes: ReadonlySet<number>): boolean {
  return to.some((node) => nodes.has(node) && !from.includes(node));
}
