/** Plays scenarios of the lab without a browser. */

import type { Fact, FactOf } from '../../../../../tools/console/lesson-messages.ts';
import type { LabProgress, LabRequest, Scenario } from '../../../../../tools/demo/lab/messages.ts';
import { defaultScenario, parseScenario } from '../../../../../tools/demo/lab/scenario.ts';
import { LabRun } from '../../../../../tools/demo/lab/worker/lab-run.ts';

export class Player {
  readonly facts: Fact[] = [];
  progress: LabProgress | undefined;
  readonly #run = new LabRun();

  /** The scenario passes through its file format, as a saved one does. */
  static async open(changes: Partial<Scenario> = {}): Promise<Player> {
    const scenario = parseScenario(JSON.stringify({ ...defaultScenario('test'), ...changes }));
    const player = new Player();
    await player.request({ kind: 'open', scenario });
    return player;
  }

  async request(request: LabRequest): Promise<LabProgress> {
    this.progress = await this.#run.handle(request);
    for (const fact of this.progress.facts) this.facts.push(fact);
    if (this.progress.failure !== undefined) throw new Error(this.progress.failure);
    return this.progress;
  }

  all<Kind extends Fact['kind']>(kind: Kind): FactOf<Kind>[] {
    return this.facts.filter((fact): fact is FactOf<Kind> => fact.kind === kind);
  }

  get narration(): string[] {
    return this.all('narration').map(({ text }) => text);
  }
}

export async function play(changes: Partial<Scenario>, untilMs: number): Promise<Player> {
  const player = await Player.open(changes);
  await player.request({ kind: 'advance', untilMs });
  return player;
}
