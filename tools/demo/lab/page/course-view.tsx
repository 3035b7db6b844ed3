/** The lab's course: its contents, a chapter with its prediction, and a challenge with its goals. */
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { Parent } from '../../../console/web/components/layout.tsx';
import { loadPreference, savePreference } from '../../../console/web/preferences.ts';
import type { SessionProps } from './controls.tsx';
import { challenges } from './core/challenges.ts';
import { chapters } from './core/chapters.ts';
import type { Challenge, Chapter } from './core/course.ts';

/** The chapters and then the challenges. `path` is the fragment of the URL. */
export const units = [
  ...chapters.map((chapter) => ({ ...chapter, kind: 'chapter' as const })),
  ...challenges.map((challenge) => ({ ...challenge, kind: 'challenge' as const })),
].map((unit) => ({ ...unit, path: `#${unit.kind}/${unit.name}` }));

const finished = new Set(loadPreference('lab-finished')?.split(' '));

function useFinished(path: string, isFinished: boolean): void {
  useEffect(() => {
    if (isFinished) savePreference('lab-finished', [...finished.add(path)].join(' '));
  }, [isFinished]);
}

export function Welcome() {
  const next = units.find(({ path }) => !finished.has(path)) ?? units[0];
  const list = (kind: string) => (
    <ol class="contents">
      {units
        .filter((unit) => unit.kind === kind)
        .map(({ path, title }, index) => (
          <li key={path} data-finished={finished.has(path)}>
            <b>{finished.has(path) ? '✓' : index + 1}</b>
            <a href={path}>{title}</a>
          </li>
        ))}
    </ol>
  );
  return (
    <section class="panel guide" aria-label="Course">
      <h1>How does data survive when computers fail?</h1>
      <p>
        On this page, three computers keep copies of one list of records. Watch them work, guess
        what happens when they fail, and then break them yourself. You need no knowledge of Kafka.
      </p>
      <div class="bar">
        <a class="button primary" href={next?.path ?? '#sandbox'}>
          {next === units[0] ? 'Start the course' : 'Continue the course'}
        </a>
        <a class="button" href="#sandbox">
          Open the sandbox
        </a>
      </div>
      <h2>Chapters</h2>
      {list('chapter')}
      <h2>Challenges</h2>
      {list('challenge')}
    </section>
  );
}

/** Sets apart the terms between asterisks, code between backticks, and controls between brackets. */
function markUp(text: string) {
  const tags = { '*': 'dfn', '`': 'code', '[': 'b' } as const;
  return text.split(/(\*[^*]+\*|`[^`]+`|\[[^\]]+\])/).map((part, index) => {
    const Tag = tags[part[0] as keyof typeof tags];
    return index % 2 === 0 ? part : <Tag key={index}>{part.slice(1, -1)}</Tag>;
  });
}

function Paragraphs({ texts }: { readonly texts: readonly string[] }) {
  return texts.map((text) => <p key={text}>{markUp(text)}</p>);
}

/** Scrolls into view when it appears, and takes the focus from the button that it replaces. */
function Reveal({ children, name }: Parent & { readonly name: string }) {
  const element = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    element.current?.scrollIntoView({ block: 'nearest' });
    if (document.activeElement === document.body) element.current?.focus({ preventScroll: true });
  }, []);
  return (
    <div class={`reveal ${name}`} ref={element} tabIndex={-1}>
      {children}
    </div>
  );
}

function NextLink({ path }: { readonly path: string }) {
  const next = units[units.findIndex((unit) => unit.path === path) + 1];
  return (
    <a class="button primary" href={next?.path ?? '#sandbox'}>
      {next ? `Next ${next.kind}` : 'Open the sandbox'}
    </a>
  );
}

interface UnitProps<Unit> extends SessionProps {
  readonly unit: Unit & { readonly path: string };
}

export function ChapterView(props: UnitProps<Chapter> & { readonly onTakeOver: () => void }) {
  const { session, unit: chapter, onTakeOver } = props;
  const { run } = session;
  const [guess, setGuess] = useState<number>();
  const isOver = guess !== undefined && run.liveMs >= chapter.endMs;
  const result = useMemo(() => (isOver ? chapter.result(run.facts) : undefined), [isOver]);
  useFinished(chapter.path, isOver);
  const watch = (): void => {
    session.play();
    // On a narrow screen, the picture is below the text.
    document.querySelector('.lab-cluster')?.scrollIntoView({ block: 'nearest' });
  };
  const predict = (index: number): void => {
    setGuess(index);
    session.change({ stop: { atMs: chapter.endMs, isFirm: true } });
    watch();
  };
  const number = chapters.findIndex(({ name }) => name === chapter.name) + 1;
  return (
    <section class="panel guide" aria-label="Chapter">
      <a href="#course">
        ‹ Chapter {number} of {chapters.length}
      </a>
      <h1>{chapter.title}</h1>
      <Paragraphs texts={chapter.introduction} />
      {run.liveMs < chapter.askAtMs || run.trace === '' ? (
        <button type="button" class="primary" onClick={watch}>
          {session.isPlaying ? 'Playing up to the question…' : 'Watch'}
        </button>
      ) : (
        <Reveal name="question">
          <h2>{chapter.question}</h2>
          {chapter.answers.map((answer, index) =>
            guess === undefined ? (
              <button key={answer} type="button" onClick={() => predict(index)}>
                {answer}
              </button>
            ) : (
              index === guess && <p key={answer}>Your prediction: {answer}</p>
            ),
          )}
        </Reveal>
      )}
      {result && (
        <Reveal name="result">
          <p class={`verdict verdict-${result.answer === guess ? 'good' : 'warn'}`} role="status">
            <b>{result.answer === guess ? '✓ You were right.' : 'It went differently.'}</b>{' '}
            {result.answer !== guess && chapter.answers[result.answer]}
          </p>
          <Paragraphs texts={result.explanation} />
          <div class="bar">
            <NextLink path={chapter.path} />
            <button type="button" onClick={onTakeOver}>
              Take over from here
            </button>
          </div>
        </Reveal>
      )}
    </section>
  );
}

/** Judging reads every fact, so while time passes it is done only this often. */
const judgeEveryMs = 250;

export function ChallengeView({ session, unit: challenge }: UnitProps<Challenge>) {
  const { run, isPlaying } = session;
  const [hintCount, setHintCount] = useState(0);
  // A goal stays met when the facts that prove it have been thinned out.
  const met = useMemo(() => new Set<string>(), [run]);
  const goals = useMemo(
    () =>
      challenge.judge(run.facts).map(({ text, isMet }) => {
        if (isMet) met.add(text);
        return { text, isMet: met.has(text) };
      }),
    [run, isPlaying ? Math.floor(run.liveMs / judgeEveryMs) : run.facts.length],
  );
  const isSolved = goals.length > 0 && goals.every(({ isMet }) => isMet);
  useFinished(challenge.path, isSolved);
  const restart = (): void => {
    session.open({ ...run.scenario, actions: [] });
    session.play();
  };
  return (
    <section class="panel guide" aria-label="Challenge">
      <a href="#course">‹ Challenges</a>
      <h1>{challenge.title}</h1>
      <Paragraphs texts={[challenge.task]} />
      <ul class="contents" aria-label="Goals" aria-live="polite">
        {goals.map(({ text, isMet }) => (
          <li key={text} data-finished={isMet}>
            <b role="img" aria-label={isMet ? 'met' : 'not met'}>
              {isMet && '✓'}
            </b>
            {text}
          </li>
        ))}
      </ul>
      {isSolved ? (
        <p class="verdict verdict-good" role="status">
          <b>✓ Solved.</b>
        </p>
      ) : (
        <div class="hints" aria-live="polite">
          {hintCount > challenge.hints.length ? (
            <ol class="steps" aria-label="Solution">
              {challenge.steps.map((step, index) => (
                <li key={index}>{markUp(step)}</li>
              ))}
            </ol>
          ) : (
            <Paragraphs texts={challenge.hints.slice(0, hintCount)} />
          )}
        </div>
      )}
      <div class="bar">
        {isSolved && <NextLink path={challenge.path} />}
        {!isSolved && hintCount <= challenge.hints.length && (
          <button type="button" onClick={() => setHintCount(hintCount + 1)}>
            {hintCount < challenge.hints.length ? 'Show a hint' : 'Show the solution'}
          </button>
        )}
        <button type="button" onClick={restart}>
          Start over
        </button>
      </div>
    </section>
  );
}
