/** The lab's course. Every result is worked out from the facts of a run, and none is written down beforehand. */

import type { Fact } from '../../../../console/lesson-messages.ts';
import type { Detail } from '../../../../console/web/core/replay.ts';
import type { LabSettings, Scenario } from '../../messages.ts';
import { defaultScenario } from '../../scenario.ts';

/** A scenario without a version, which is always that of the lab. */
export type Script = Omit<Scenario, 'version'>;

/** A short story that the lab plays, with a pause in which the reader predicts its end. */
export interface Chapter {
  readonly name: string;
  readonly title: string;
  /** Paragraphs to read while the script plays up to `askAtMs`. A new term is set in `*asterisks*`. */
  readonly introduction: readonly string[];
  /** The part of the picture that it explains, which earlier chapters leave out. */
  readonly reveals?: Detail;
  readonly script: Script;
  readonly askAtMs: number;
  readonly question: string;
  readonly answers: readonly string[];
  readonly endMs: number;
  /** `facts` are those up to `endMs`. */
  result(facts: readonly Fact[]): ChapterResult;
}

export interface ChapterResult {
  /** The index of the answer that came true. */
  readonly answer: number;
  /** Paragraphs about what happened and why, with the numbers of the run. */
  readonly explanation: readonly string[];
}

/** A task for the reader's own hands, which starts from a script without actions. */
export interface Challenge {
  readonly name: string;
  readonly title: string;
  readonly task: string;
  /** To reveal one at a time. */
  readonly hints: readonly string[];
  /** A solution, shown after the hints. The names of controls are in `[brackets]`. The browser tests follow this text. */
  readonly steps: readonly string[];
  readonly script: Script;
  /** `facts` are those of the run so far. The challenge is solved once every goal is met. */
  judge(facts: readonly Fact[]): readonly Goal[];
}

export interface Goal {
  readonly text: string;
  readonly isMet: boolean;
}

/** A script on the default cluster. */
export function script(
  actions: Script['actions'],
  settings: Partial<LabSettings> = {},
  replicas = 3,
): Script {
  const { version: _, ...defaults } = defaultScenario('');
  return { ...defaults, replicas, settings: { ...defaults.settings, ...settings }, actions };
}
