/** The lessons of `highwater dev`: the list, and the page that runs one and replays it. */
import { useEffect, useState } from 'preact/hooks';
import type {
  Choices,
  Fact,
  FactsResponse,
  LessonInfo,
  LessonsResponse,
  RunSummary,
} from '../../lesson-messages.ts';
import { fetchJson, post, withQuery } from '../api.ts';
import { Choice, Field } from '../components/forms.tsx';
import { Empty, Loaded, Page, Pill, Problem, type Tone } from '../components/layout.tsx';
import { Replay } from '../core/replay.ts';
import { LessonRuns, type ShownRun } from '../lessons/lesson-runs.tsx';
import { type Resource, useResource, useTask } from '../requests.ts';
import { href } from '../route.ts';

const listRefreshMs = 500;
const factsRefreshMs = 120;

const statusPills: Readonly<Record<RunSummary['status'], readonly [Tone, string]>> = {
  running: ['plain', 'running'],
  holds: ['good', 'claim holds'],
  fails: ['bad', 'claim does not hold'],
  'timed-out': ['warn', 'ran out of time'],
  error: ['warn', 'stopped with an error'],
  cancelled: ['plain', 'cancelled'],
};

export function LessonsPage() {
  const resource = useResource<LessonsResponse>('/api/lessons', listRefreshMs);
  const { isBusy, error, run } = useTask();
  const startAndOpen = async ({ name }: LessonInfo): Promise<void> => {
    await start(name, {});
    location.hash = href('lessons', name);
  };
  return (
    <Page title="Lessons">
      <p class="muted">
        Each lesson starts real broker processes of its own, breaks them, and checks its claim
        against what they recorded. Afterwards you can replay it step by step. Your cluster and
        topics are not touched. The lessons are numbered in a suggested order. If you are new to
        Kafka, take the course in <a href="/console/lab.html">the lab</a> first.
      </p>
      <Problem text={error} />
      <Loaded resource={resource}>
        {({ lessons, runs }) => (
          <ul class="cards" aria-label="Lessons">
            {lessons.map((lesson, index) => (
              <li key={lesson.name} class="card lesson-card" data-lesson={lesson.name}>
                <div class="card-head">
                  <h2>
                    <span class="muted">{index + 1}. </span>
                    <a href={href('lessons', lesson.name)}>{lesson.title}</a>
                  </h2>
                  <StatusPill run={runs.findLast((other) => other.lesson === lesson.name)} />
                </div>
                <p>{lesson.summary}</p>
                <div class="bar">
                  <button
                    type="button"
                    aria-label={`Run ${lesson.title}`}
                    disabled={isBusy || runs.some(({ status }) => status === 'running')}
                    onClick={() => run(() => startAndOpen(lesson))}
                  >
                    Run
                  </button>
                  <code class="actions muted">highwater demo {lesson.name}</code>
                </div>
              </li>
            ))}
          </ul>
        )}
      </Loaded>
    </Page>
  );
}

export function LessonPage({ name }: { readonly name: string }) {
  const resource = useResource<LessonsResponse>('/api/lessons', listRefreshMs);
  const lesson = resource.data?.lessons.find((other) => other.name === name);
  const summaries = resource.data?.runs.filter((run) => run.lesson === name) ?? [];
  const runs = useRuns(summaries);
  return (
    <Page
      title={lesson?.title ?? name}
      parent={['Lessons', href('lessons')]}
      status={<StatusPill run={summaries.at(-1)} />}
    >
      <Loaded resource={resource}>
        {() =>
          lesson === undefined ? (
            <Empty>There is no lesson named {name}.</Empty>
          ) : (
            <>
              <Launcher lesson={lesson} resource={resource} />
              {summaries.length === 0 && (
                <Empty>Press Run to start this lesson on a cluster of its own.</Empty>
              )}
              <LessonRuns lesson={lesson} runs={runs} />
            </>
          )
        }
      </Loaded>
    </Page>
  );
}

/** The lesson's claim and choices, and the button that runs or cancels it. */
function Launcher({
  lesson,
  resource,
}: {
  readonly lesson: LessonInfo;
  readonly resource: Resource<LessonsResponse>;
}) {
  const runs = resource.data?.runs ?? [];
  const running = runs.find(({ status }) => status === 'running');
  const latest = runs.findLast((run) => run.lesson === lesson.name);
  const [choices, setChoices] = useState(latest?.choices ?? {});
  const { isBusy, error, run } = useTask();
  const isChanged =
    latest !== undefined &&
    Object.entries(choices).some(([name, value]) => latest.choices[name] !== value);
  const button = (label: string, task: () => Promise<unknown>, kind: string) => (
    <button
      type="button"
      class={kind}
      disabled={isBusy}
      onClick={() => run(() => task().then(resource.reload))}
    >
      {label}
    </button>
  );
  return (
    <>
      <div class="query launcher">
        <p>{lesson.summary}</p>
        {lesson.choices?.map(({ name, label, values }) => (
          <Field key={name} label={label}>
            <Choice
              name={name}
              options={values.map((value) => [value, value])}
              initial={choices[name] ?? values[0]}
              onChange={(value) => setChoices({ ...choices, [name]: value })}
            />
          </Field>
        ))}
        {running === undefined
          ? button(
              isChanged ? 'Run and compare' : latest ? 'Run again' : 'Run',
              () => start(lesson.name, choices),
              'primary',
            )
          : button(
              running === latest ? 'Cancel' : `Cancel the running lesson, ${running.lesson}`,
              () => post('/api/lessons/cancel'),
              'danger',
            )}
      </div>
      <Problem text={error} />
    </>
  );
}

function StatusPill({ run }: { readonly run: RunSummary | undefined }) {
  if (run === undefined) return null;
  const [tone, label] = statusPills[run.status];
  return <Pill tone={tone}>{label}</Pill>;
}

function start(lesson: string, choices: Choices): Promise<unknown> {
  return post(withQuery('/api/lessons/start', { ...choices, lesson }));
}

/** Loads the facts of these runs, and keeps adding to those of a run that is still going. */
function useRuns(summaries: readonly RunSummary[]): ShownRun[] {
  const [loaded] = useState(
    () => new Map<string, { facts: readonly Fact[]; replay: Replay; isRunning: boolean }>(),
  );
  const [, setVersion] = useState(0);
  useEffect(() => {
    const closed = new AbortController();
    const follow = async (run: string): Promise<void> => {
      const known = loaded.get(run);
      if (closed.signal.aborted || known?.isRunning === false) return;
      const path = withQuery('/api/lessons/facts', { run, from: known?.facts.length ?? 0 });
      // The list of lessons reports connection problems.
      const response = await fetchJson<FactsResponse>(path, closed.signal).catch(() => undefined);
      if (response !== undefined && !closed.signal.aborted) {
        const facts = [...(known?.facts ?? []), ...response.facts];
        loaded.set(run, { facts, replay: new Replay(facts), isRunning: response.isRunning });
        setVersion((version) => version + 1);
      }
      setTimeout(() => void follow(run), factsRefreshMs);
    };
    for (const { id } of summaries) void follow(id);
    return () => closed.abort();
  }, [summaries.map(({ id }) => id).join()]);
  return summaries.flatMap(({ id, choices }) => {
    const replay = loaded.get(id)?.replay;
    return replay === undefined ? [] : [{ id, choices, replay }];
  });
}
