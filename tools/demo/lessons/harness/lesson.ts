/** A lesson is a narrated failure scenario whose claims are checked against a real cluster. */

import { HighwaterError } from '../../../../proto/model/errors.ts';
import type {
  Choices,
  Fact,
  LessonInfo,
  RecordedRun,
  Verdict,
} from '../../../console/lesson-messages.ts';
import { sharedNow } from '../../../lib/open-loop.ts';
import { Recording } from '../../recorder/recording.ts';
import { Story, type TerminalStyle } from '../../recorder/story.ts';
import { Claims } from './claims.ts';
import { Stage } from './stage.ts';

export interface Lesson {
  /** The conclusion, printed only if all claims hold. It may depend on what happened. */
  readonly takeaway: string | ((recording: Recording) => string);
  /** Runs the scenario. Resources opened through the stage are closed with it. */
  play(stage: Stage): Promise<void>;
}

export interface LazyLesson extends LessonInfo {
  load(): Promise<Lesson>;
}

export interface FinishedRun extends RecordedRun {
  readonly verdict: Verdict;
}

export interface PlayOptions {
  readonly choices: Choices;
  /** Prints a line of the story. */
  readonly print: (line: string) => void;
  readonly style: TerminalStyle;
  readonly environment: NodeJS.ProcessEnv;
  /** Cancels the lesson. */
  readonly signal: AbortSignal;
  readonly onFact?: (fact: Fact) => void;
  /** Called after the verdict, while the cluster is still running. */
  readonly onVerdict?: (run: FinishedRun) => Promise<void>;
}

/** A lesson that takes longer than this is assumed to hang. */
const lessonTimeoutMs = 120_000;

/** Runs a lesson, prints its verdict and closes everything that it opened. */
export async function playLesson(lazy: LazyLesson, options: PlayOptions): Promise<FinishedRun> {
  const { choices, print, style, environment, signal } = options;
  const lesson = await lazy.load();
  const recording = new Recording(sharedNow, options.onFact);
  const story = new Story(recording, print, style);
  const claims = new Claims();
  const finished = new AbortController();
  await using stage = new Stage({ story, claims, recording, choices, environment });
  story.title(lazy, choices);
  let ending: Pick<Verdict, 'outcome' | 'text'>;
  try {
    const played = lesson.play(stage).then(() => stage.summarize());
    await Promise.race([played, rejectOnAbortOrTimeout(signal, finished.signal)]);
    const { takeaway } = lesson;
    ending = claims.hold
      ? { outcome: 'holds', text: typeof takeaway === 'string' ? takeaway : takeaway(recording) }
      : { outcome: 'fails', text: '' };
  } catch (caught) {
    if (signal.aborted) throw caught;
    ending = describeFailure(HighwaterError.from(caught));
  } finally {
    finished.abort();
  }
  const verdict = story.verdict({ ...ending, claims: [...claims.all] });
  const run = { choices, facts: recording.facts, verdict };
  await options.onVerdict?.(run);
  return run;
}

/** A lesson that could not finish says nothing about its claim, whatever the reason. */
function describeFailure({ code, message }: HighwaterError): Pick<Verdict, 'outcome' | 'text'> {
  if (code !== 'DEADLINE_EXCEEDED') return { outcome: 'error', text: `${message} (${code})` };
  // What follows the first clause is state for debugging.
  const [clause = ''] = message.split(/[;\n]/);
  const text = `${clause.charAt(0).toUpperCase()}${clause.slice(1)}. A busy machine can cause this; run the lesson again.`;
  return { outcome: 'timed-out', text };
}

/** Rejects on cancellation or timeout. Aborting `finished` disarms both. */
function rejectOnAbortOrTimeout(signal: AbortSignal, finished: AbortSignal): Promise<never> {
  return new Promise((_, reject) => {
    const onAbort = (): void => reject(new HighwaterError('CANCELLED', 'the lesson was stopped'));
    const timeoutError = new HighwaterError(
      'DEADLINE_EXCEEDED',
      `the lesson was still running after ${lessonTimeoutMs / 1_000} s`,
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
