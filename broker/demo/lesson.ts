/** A lesson is a narrated failure scenario whose claims are checked against a real cluster. */

import { HighwaterError } from '../../proto/model/errors.ts';
import { type Claim, Claims } from './claims.ts';
import { Recording } from './recording.ts';
import { Stage } from './stage.ts';
import { Story, type TerminalStyle } from './story.ts';

export interface Lesson {
  /** The conclusion, printed only if all claims hold. */
  readonly takeaway: string;
  /** Runs the scenario. Resources opened through the stage are closed with it. */
  play(stage: Stage): Promise<void>;
}

export interface LazyLesson {
  readonly name: string;
  /** The claim in one sentence. */
  readonly summary: string;
  load(): Promise<Lesson>;
}

export interface LessonOutcome {
  readonly lesson: string;
  readonly summary: string;
  readonly holds: boolean;
  readonly elapsedMs: number;
  readonly claims: readonly Claim[];
  readonly recording: Recording;
}

export interface PlayOptions {
  /** Prints a line of the story. */
  readonly print: (line: string) => void;
  readonly style: TerminalStyle;
  readonly environment: NodeJS.ProcessEnv;
  /** Cancels the lesson. */
  readonly signal: AbortSignal;
  /** Called after the verdict, while the cluster is still running. */
  readonly onVerdict?: (outcome: LessonOutcome) => Promise<void>;
}

/** A lesson that takes longer than this is assumed to hang. */
const lessonTimeoutMs = 120_000;

/** Runs a lesson, prints its verdict and closes everything that it opened. */
export async function playLesson(lazy: LazyLesson, options: PlayOptions): Promise<LessonOutcome> {
  const { print, style, environment, signal } = options;
  const { name, summary } = lazy;
  const lesson = await lazy.load();
  const recording = new Recording(() => performance.now());
  const story = new Story(recording, print, style);
  const claims = new Claims();
  const finished = new AbortController();
  await using stage = new Stage({ story, claims, recording, environment });
  story.step(`${name}: ${summary}`);
  try {
    await Promise.race([lesson.play(stage), rejectOnAbortOrTimeout(signal, finished.signal)]);
  } catch (caught) {
    if (signal.aborted) throw caught;
    const { code, message } = HighwaterError.from(caught);
    claims.equals('The lesson ran to completion.', `${code}: ${message}`, 'no error');
  } finally {
    finished.abort();
  }
  const { elapsedMs } = recording;
  story.verdict(claims, lesson.takeaway);
  const { hold: holds, all } = claims;
  const outcome = { lesson: name, summary, holds, elapsedMs, claims: all, recording };
  await options.onVerdict?.(outcome);
  return outcome;
}

/** Rejects on cancellation or timeout. Aborting `finished` disarms both. */
function rejectOnAbortOrTimeout(signal: AbortSignal, finished: AbortSignal): Promise<never> {
  return new Promise((_, reject) => {
    const onAbort = (): void => reject(new HighwaterError('CANCELLED', 'the lesson was stopped'));
    const timeoutError = new HighwaterError(
      'DEADLINE_EXCEEDED',
      `the lesson timed out after ${lessonTimeoutMs} ms`,
    );
    const timer = setTimeout(() => reject(timeoutError), lessonTimeoutMs);
    finished.addEventListener('abort', () => {
      clearTimeout(timer);
      signal.removeEventListener('abort', onAbort);
    });
    if (signal.aborted) onAbort();
    else signal.addEventListener('abort', onAbort, { once: true });
  });
}
