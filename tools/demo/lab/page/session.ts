/**
 * The state of the lab's page: the current run and the playhead in it. Looking back uses recorded facts.
 * The worker advances only when the playhead needs it to, so acting at the live end costs nothing.
 */

import type { Message, Narration } from '../../../console/lesson-messages.ts';
import { type Action, labLimits, type Scenario } from '../messages.ts';
import { frameEndMs, neighbour, type Playhead, paces } from './core/pacing.ts';
import { cutAt, refusalAt } from './core/scenarios.ts';
import { Run } from './run.ts';

/** A step gives up if nothing happens for this long. */
const maxStepMs = 5_000;
/** At the highest speed nothing can be followed by eye, and more frames would only cost memory. */
const fastFrameMs = 60;

export class Session implements Playhead {
  run: Run;
  atMs = 0;
  pace: Playhead['pace'] = 'follow';
  showsHeartbeats = false;
  isPlaying = false;
  /** The event or message that is being explained. */
  selected: Narration | Message | undefined;
  /** Playing pauses here. A `firm` stop cannot be passed. */
  stop: { readonly atMs: number; readonly isFirm: boolean } | undefined;
  /** Set while a run is catching up with a moment. */
  catchUp: { readonly run: Run; readonly untilMs: number } | undefined;
  /** Set by going back in time. Otherwise the playhead is at most a frame behind the cluster. */
  isLookingBack = false;
  readonly #workerUrl: string;
  readonly #onChange: () => void;
  #tasks = Promise.resolve();
  /** Counts the calls of `open`. */
  #opened = 0;
  #pendingTasks = 0;
  /** Counts the user's moves of the playhead, which override a frame or step that is in progress. */
  #moves = 0;

  constructor(workerUrl: string, scenario: Scenario, onChange: () => void) {
    this.#workerUrl = workerUrl;
    this.#onChange = onChange;
    this.run = new Run(workerUrl, scenario, onChange);
    this.#enqueue((run) => run.open());
    void this.#playFrames();
  }

  /** Whether the cluster is still working on something that the user has asked for. */
  get isBusy(): boolean {
    return this.#pendingTasks > 0 && !this.isPlaying;
  }

  get limitMs(): number {
    const { stop, run } = this;
    if (run.failure !== undefined) return run.liveMs;
    return stop && (stop.isFirm || this.atMs < stop.atMs) ? stop.atMs : labLimits.durationMs;
  }

  /** Replaces the run with a new one, which is paused at its start. */
  open(scenario: Scenario): void {
    this.#opened++;
    this.cancel();
    this.run.close();
    this.run = new Run(this.#workerUrl, scenario, this.#onChange);
    this.#enqueue((run) => run.open());
    this.stop = undefined;
    this.seek(0);
  }

  change(choices: Partial<Pick<Session, 'pace' | 'showsHeartbeats' | 'stop'>>): void {
    Object.assign(this, choices);
    this.#onChange();
  }

  /** At a firm stop, this starts again from the beginning. */
  play(): void {
    if (this.stop?.isFirm && this.atMs >= this.stop.atMs) this.seek(0);
    this.#moves++;
    this.isPlaying = true;
    this.selected = undefined;
    this.#onChange();
  }

  /** Pauses at this time, which the cluster has reached already. */
  seek(atMs: number, selected?: Narration | Message): void {
    this.#moves++;
    this.isLookingBack = (this.isLookingBack || atMs < this.atMs) && atMs < this.run.liveMs;
    this.atMs = Math.min(atMs, this.run.liveMs);
    this.isPlaying = false;
    this.selected = selected;
    this.#onChange();
  }

  /** Moves to the next or previous event or message, and selects it. */
  step(kind: 'narration' | 'message', direction: 1 | -1): void {
    this.seek(this.atMs, this.selected);
    this.#enqueue(async (run) => {
      const find = (): Narration | Message | undefined => {
        const items = kind === 'message' ? run.replay.traffic.messages : run.replay.all(kind);
        return neighbour<Narration | Message>(items, this, direction);
      };
      const untilMs = direction === 1 ? Math.min(this.limitMs, this.atMs + maxStepMs) : 0;
      const moves = this.#moves;
      while (moves === this.#moves && run.isAlive && run.liveMs < untilMs && find() === undefined)
        await run.advance({ untilMs, stopAt: kind, showsHeartbeats: this.showsHeartbeats });
      if (moves === this.#moves) this.seek(find()?.atMs ?? untilMs, find());
    });
  }

  /** Jumps to the stop. */
  skip(): void {
    this.seek(this.atMs);
    this.#enqueue(async (run) => {
      const untilMs = this.limitMs;
      await this.#reach(run, untilMs);
      if (run === this.run) this.seek(untilMs);
    });
  }

  /** In the past, this replays the scenario in a new worker, and then drops the old future. */
  act(action: Action): void {
    this.#enqueue(async (run) => {
      const atMs = this.isLookingBack ? this.atMs : run.liveMs;
      if (refusalAt(run.scenario, atMs) !== undefined) return;
      const acting = this.isLookingBack ? await this.#branch(run, atMs) : run;
      if (acting === undefined || !acting.isAlive) return;
      await acting.act(action);
      if (acting !== this.run) return;
      this.atMs = acting.liveMs;
      this.isLookingBack = false;
      this.selected = this.stop = undefined;
    });
  }

  /** Gives up catching up. */
  cancel(): void {
    if (this.catchUp?.run !== this.run) this.catchUp?.run.close();
    this.catchUp = undefined;
    this.#onChange();
  }

  /** The scenario as far as the cluster has played it, and any actions that are still to come. */
  toScenario(): Scenario {
    const { scenario, liveMs, failure } = this.run;
    // A cluster that hangs has not reported the moment at which it did.
    const endMs = failure === undefined ? liveMs : liveMs + 1_000;
    return { ...scenario, endMs: Math.min(endMs, labLimits.durationMs) };
  }

  async #branch(old: Run, atMs: number): Promise<Run | undefined> {
    const run = new Run(this.#workerUrl, cutAt(old.scenario, atMs), this.#onChange);
    if (!(await this.#reach(run, atMs))) return undefined;
    old.close();
    this.run = run;
    return run;
  }

  /** Resolves to false if it was cancelled. */
  async #reach(run: Run, untilMs: number): Promise<boolean> {
    const catchUp = { run, untilMs };
    this.catchUp = catchUp;
    this.#onChange();
    if (run !== this.run) await run.open();
    while (this.catchUp === catchUp && run.isAlive && run.liveMs < untilMs) {
      await run.advance({ untilMs });
      this.#onChange();
    }
    if (this.catchUp !== catchUp) return false;
    this.catchUp = undefined;
    return true;
  }

  /** Tasks run one at a time. Those of a run that `open` has replaced are dropped. */
  #enqueue(task: (run: Run) => Promise<void>): void {
    const opened = this.#opened;
    this.#pendingTasks++;
    if (!this.isPlaying) this.#onChange();
    this.#tasks = this.#tasks.then(async () => {
      if (opened === this.#opened) await task(this.run);
      this.#pendingTasks--;
      this.#onChange();
    });
  }

  async #playFrames(): Promise<void> {
    for (let lastMs = performance.now(); ;) {
      const nowMs = await new Promise<number>((resolve) => requestAnimationFrame(resolve));
      const frameMs = Math.max(0, nowMs - lastMs);
      if (this.pace === 'fast' && frameMs < fastFrameMs) continue;
      lastMs = nowMs;
      if (!this.isPlaying) continue;
      this.#enqueue((run) => this.#playFrame(run, frameMs));
      await this.#tasks;
    }
  }

  async #playFrame(run: Run, frameMs: number): Promise<void> {
    if (!this.isPlaying) return;
    const { limitMs, showsHeartbeats } = this;
    const moves = this.#moves;
    const endMs = (): number => Math.min(limitMs, frameEndMs(run.replay, this, frameMs));
    const stopAt = paces[this.pace].flightMs > 0 ? 'message' : undefined;
    if (endMs() > run.liveMs) await run.advance({ untilMs: endMs(), stopAt, showsHeartbeats });
    if (moves !== this.#moves) return;
    // The new facts may hold a heartbeat, at which the frame must end.
    this.atMs = Math.min(endMs(), run.liveMs);
    if (this.atMs >= run.liveMs) this.isLookingBack = false;
    if (this.atMs >= limitMs) this.isPlaying = false;
  }
}
