/**
 * Handlers side by side: records of one key go to one lane and are handled there one after the other;
 * records without a key go to the lane that has least to do. What may be committed is what every lane
 * together has left behind, which the offset tracker knows.
 *
 * Invariant: no lane stands idle for another one's handler. As long as one has nothing to do, records for the
 * busy ones are put aside there, within bounds of memory, and those behind them are looked at.
 */
import { AsyncResource } from 'node:async_hooks';
import { RetentionMonitor } from '../../proto/model/buffer-retention.ts';
import { Queue } from '../../proto/model/queue.ts';
import type { ReadRecord } from '../reader/read-record.ts';
import type { Turns } from '../reader/turns.ts';
import { laneOfKey } from './core/key-lane.ts';
import type { Delivery } from './record-source.ts';
import { bytesOf, keepOwnBytes, keepTogether, viewsOf } from './waiting-record.ts';

type Waiting = Delivery<ReadRecord>;

export interface HandlerLanesOptions {
  readonly lanes: number;
  /** What may wait in front of lanes that are busy for long. */
  readonly waitingBytesMax: number;
  /** Those of the source: what waits here has had none since it was handed out. */
  readonly turns: Turns;
  /** Handles one record; what it throws ends the run. What is over is not to be tried again. */
  readonly handle: (delivery: Waiting, isOver: () => boolean) => Promise<void>;
  /** What is at work may be over. */
  readonly onRearranged: () => void;
  readonly onFailure: (error: unknown, delivery: Waiting) => void;
}

/** Records that wait in front of a lane: enough that a lane is not idle while the next are read. */
const waitingMax = 16;
/** Records that are kept of a partition behind one whose handler does not end: each takes memory. */
const keptMax = 100_000;

interface Lane {
  readonly waiting: Queue<Waiting>;
  /** Of partitions that are paused, in their order. */
  readonly paused: Waiting[];
  isRunning: boolean;
  /** What its handler has in hand. */
  atWork: ReadRecord | undefined;
}

export class HandlerLanes {
  readonly #options: HandlerLanesOptions;
  readonly #lanes: readonly Lane[];
  /** Lanes in front of which nothing waits. */
  #free: number;
  #waitingBytes = 0;
  readonly #watch: RetentionMonitor;
  #isStopped = false;
  #running = 0;
  readonly #onRoom: (() => void)[] = [];
  readonly #onIdle: (() => void)[] = [];
  /** Handlers belong to the run: not to the request that resumes a partition, whose trace they would go on with. */
  readonly #beginAnew = AsyncResource.bind((lane: Lane) => this.#begin(lane));

  constructor(options: HandlerLanesOptions) {
    this.#options = options;
    this.#free = options.lanes;
    this.#watch = new RetentionMonitor(options.waitingBytesMax);
    this.#lanes = Array.from({ length: options.lanes }, () => ({
      waiting: new Queue<Waiting>(),
      paused: [],
      isRunning: false,
      atWork: undefined,
    }));
  }

  /** Records that handlers have in hand. */
  atWork(): ReadRecord[] {
    return this.#lanes.flatMap(({ atWork }) => atWork ?? []);
  }

  /** Resolves once the record has found its place. */
  async push(delivery: Waiting): Promise<void> {
    const lane = this.#laneOf(delivery.item);
    while (!this.#hasRoom(lane, delivery))
      await new Promise<void>((resolve) => this.#onRoom.push(resolve));
    this.#watchMemory(delivery.item);
    if (lane.waiting.length >= waitingMax) keepOwnBytes(delivery.item);
    this.#place(lane, delivery);
    this.#begin(lane);
  }

  /** Begins no more; resolves when the handlers under way have ended. */
  stop(): Promise<void> {
    this.#isStopped = true;
    this.rearrange();
    if (this.#running === 0) return Promise.resolve();
    return new Promise((resolve) => this.#onIdle.push(resolve));
  }

  /**
   * Partitions are on their way to other members, or go on elsewhere: what waits of them is not begun. Or they
   * are paused: it is held back, and makes room for others until they are resumed.
   */
  rearrange(): void {
    for (const lane of this.#lanes) {
      // What was held back is older than what has come of its partition since.
      const all = lane.paused.splice(0);
      for (let next = this.#take(lane); next !== undefined; next = this.#take(lane)) all.push(next);
      for (const delivery of all) this.#place(lane, delivery);
      // Not in this turn: whoever resumes a partition does not expect its handlers to run meanwhile.
      if (lane.waiting.length > 0 && !lane.isRunning) queueMicrotask(() => this.#beginAnew(lane));
    }
    wake(this.#onRoom);
    this.#options.onRearranged();
  }

  /** The first records in front of a lane are not copied when they come: mostly they are soon handled. */
  #watchMemory({ key, value, headers }: ReadRecord): void {
    const view = value ?? key ?? headers[0]?.value;
    if (!view || !this.#watch.track(view)) return;
    const byLane = this.#lanes.map(({ waiting, paused }) =>
      [...waiting, ...paused].map(({ item }) => item),
    );
    if (!this.#watch.shouldCopy(byLane.flat().flatMap(viewsOf))) return;
    for (const records of byLane) keepTogether(records);
  }

  /** What does not go to a lane now needs no room: it does not wait for a handler of another partition. */
  #hasRoom(lane: Lane, delivery: Waiting): boolean {
    if (this.#isOver(delivery) || delivery.owned.isPaused) return true;
    if (delivery.tracker.kept > keptMax) return false;
    if (!lane.isRunning) return true;
    if (this.#waitingBytes >= this.#options.waitingBytesMax) return false;
    return lane.waiting.length < waitingMax || this.#free > 0;
  }

  #isOver({ owned, tracker }: Waiting): boolean {
    return this.#isStopped || owned.isClosed || owned.tracker !== tracker;
  }

  #laneOf(record: ReadRecord): Lane {
    const lanes = this.#lanes;
    const keyed = record.key === null ? undefined : lanes[laneOfKey(record.key, lanes.length)];
    if (keyed !== undefined) return keyed;
    return lanes.reduce((least, lane) => (loadOf(lane) < loadOf(least) ? lane : least));
  }

  #place(lane: Lane, delivery: Waiting): void {
    const { owned, tracker, offset } = delivery;
    if (this.#isOver(delivery)) {
      owned.abandon(tracker, offset);
      return;
    }
    if (owned.isPaused) {
      lane.paused.push(delivery);
      return;
    }
    if (lane.waiting.length === 0) this.#free--;
    lane.waiting.push(delivery);
    this.#waitingBytes += bytesOf(delivery.item);
  }

  #take(lane: Lane): Waiting | undefined {
    const next = lane.waiting.shift();
    if (next === undefined) return undefined;
    if (lane.waiting.length === 0) this.#free++;
    this.#waitingBytes -= bytesOf(next.item);
    return next;
  }

  #begin(lane: Lane): void {
    if (!lane.isRunning && lane.waiting.length > 0) void this.#run(lane);
  }

  async #run(lane: Lane): Promise<void> {
    lane.isRunning = true;
    this.#running++;
    while (lane.waiting.length > 0) {
      // Asked anew behind each wait: of the lanes that have waited together, the first may have computed since.
      const turn = this.#options.turns.owed();
      if (turn !== undefined) {
        await turn;
        continue;
      }
      const next = this.#take(lane) as Waiting;
      wake(this.#onRoom);
      const { owned, tracker, offset } = next;
      // A partition that has just gone on elsewhere is not worked on where it was.
      if (this.#isOver(next)) {
        owned.abandon(tracker, offset);
        continue;
      }
      lane.atWork = next.item;
      try {
        await this.#options.handle(next, () => this.#isOver(next));
        owned.finish(tracker, offset);
      } catch (error) {
        owned.abandon(tracker, offset);
        this.#options.onFailure(error, next);
      }
      lane.atWork = undefined;
    }
    lane.isRunning = false;
    wake(this.#onRoom);
    this.#running--;
    if (this.#running === 0) wake(this.#onIdle);
  }
}

function wake(waiting: (() => void)[]): void {
  if (waiting.length === 0) return;
  for (const resolve of waiting.splice(0)) resolve();
}

function loadOf(lane: Lane): number {
  return lane.waiting.length + (lane.isRunning ? 1 : 0);
}
