/**
 * Plays a scenario on virtual time, as far as it is asked to.
 *
 * Invariant: the run depends only on the scenario. An action is applied after all events of its
 * microsecond, whether it comes from the user or from the scenario, and a step ends only at such a point.
 */

import { HighwaterError } from '../../../../proto/model/errors.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import type { Fact } from '../../../console/lesson-messages.ts';
import { VirtualTime } from '../../../testing/virtual/virtual-time.ts';
import {
  type Action,
  type LabProgress,
  type LabRequest,
  labLimits,
  type Scenario,
  type TimedAction,
} from '../messages.ts';
import { LabCluster } from './lab-cluster.ts';

type Advance = Omit<Extract<LabRequest, { kind: 'advance' }>, 'kind'>;

const stoppingFacts: Readonly<Record<NonNullable<Advance['stopAt']>, readonly Fact['kind'][]>> = {
  message: ['message', 'arrival', 'narration'],
  narration: ['narration'],
};

const micros = (ms: number): number => Math.round(ms * 1_000);

export class LabRun {
  readonly #time = new VirtualTime();
  #cluster: LabCluster | undefined;
  /** The scenario's actions that are still to come, last first. */
  #actions: TimedAction[] = [];
  #stopAt: Advance['stopAt'];
  #mustStop = false;

  /** Wait for each response before the next request. */
  async handle(request: LabRequest): Promise<LabProgress> {
    if (request.kind === 'open') this.#create(request.scenario);
    const cluster = this.#cluster;
    invariant(cluster !== undefined, 'a run is opened first');
    try {
      if (request.kind === 'open') await cluster.start();
      if (request.kind === 'act') await this.#actNow(cluster, request.action);
      else await this.#advance(cluster, request.kind === 'open' ? { untilMs: 0 } : request);
    } catch (caught) {
      cluster.fail(HighwaterError.from(caught).message);
    }
    const { journal, failure } = cluster;
    return { nowMs: journal.elapsedMs, facts: journal.take(), trace: journal.trace, failure };
  }

  /** Reports an error that nothing in the cluster has caught. */
  fail(error: unknown): void {
    this.#cluster?.fail(HighwaterError.from(error).message);
  }

  #create(scenario: Scenario): void {
    const cluster = new LabCluster(scenario, this.#time, ({ kind }) => {
      this.#mustStop ||= this.#stopAt !== undefined && stoppingFacts[this.#stopAt].includes(kind);
    });
    this.#time.observe(() => cluster.report());
    this.#cluster = cluster;
    this.#actions = scenario.actions.toReversed();
  }

  async #advance(cluster: LabCluster, { untilMs, stopAt, showsHeartbeats }: Advance) {
    const { journal } = cluster;
    const end = micros(Math.min(untilMs, labLimits.durationMs));
    [this.#stopAt, this.#mustStop] = [stopAt, false];
    cluster.traffic.showsHeartbeats = showsHeartbeats === true;
    while (cluster.failure === undefined) {
      const [now, next] = [micros(journal.elapsedMs), this.#actions.at(-1)];
      const due = micros(next?.atMs ?? Infinity);
      if (next !== undefined && due <= now) {
        this.#actions.pop();
        await this.#apply(cluster, next);
      } else if (now >= end || this.#mustStop) return;
      else {
        // Half a microsecond less, because the limit is rounded up.
        const maxMs = (Math.min(end, due) - now - 0.5) / 1_000;
        const isOver = () => this.#mustStop || cluster.failure !== undefined;
        if (await this.#time.runUntil(isOver, maxMs)) await this.#time.advance(0);
      }
    }
  }

  async #actNow(cluster: LabCluster, action: Action): Promise<void> {
    this.#actions = [];
    if (cluster.failure === undefined) await this.#apply(cluster, action);
  }

  async #apply(cluster: LabCluster, action: Action): Promise<void> {
    cluster.act(action);
    cluster.report();
    await this.#time.advance(0);
  }
}
