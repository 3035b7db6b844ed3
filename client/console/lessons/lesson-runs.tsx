/** The runs of one lesson, each on a tab of its own, and side by side if there are several. */
import { useState } from 'preact/hooks';
import { type Choices, formatChoices, type LessonInfo } from '../../../proto/console/lessons.ts';
import { Panel } from '../components/layout.tsx';
import { nameOf, type Replay } from '../core/replay.ts';
import { Charts, Checks, FailoverPhases, Figures, failoverMs, VerdictBanner } from './results.tsx';
import { RunView } from './run-view.tsx';

export interface ShownRun {
  readonly id: string;
  readonly choices: Choices;
  readonly replay: Replay;
}

const comparisonTab = 'side-by-side';

/** `runs` are oldest first. A new run takes over the view, until it can be compared with others. */
export function LessonRuns({
  lesson,
  runs,
}: {
  readonly lesson: LessonInfo;
  readonly runs: readonly ShownRun[];
}) {
  const [chosen, choose] = useState({ tab: '', latest: '' });
  const latest = runs.at(-1);
  if (latest === undefined) return null;
  const compared = runs.filter(({ replay }) =>
    replay.all('verdict').some(({ outcome }) => outcome === 'holds' || outcome === 'fails'),
  );
  const canCompare = compared.length > 1;
  const defaultTab = canCompare && compared.includes(latest) ? comparisonTab : latest.id;
  const tab = chosen.latest === latest.id ? chosen.tab : defaultTab;
  const shown = runs.find(({ id }) => id === tab);
  const varied = (lesson.choices ?? []).filter(({ name }) =>
    runs.some(({ choices }) => choices[name] !== latest.choices[name]),
  );
  const titleOf = ({ choices }: ShownRun): string =>
    formatChoices(Object.fromEntries(varied.map(({ name }) => [name, choices[name] ?? ''])));
  const tabs = runs.map((run) => ({ id: run.id, title: titleOf(run) }));
  if (canCompare) tabs.unshift({ id: comparisonTab, title: 'Side by side' });
  return (
    <>
      {runs.length > 1 && (
        <div class="bar" role="toolbar" aria-label="Runs">
          {tabs.map(({ id, title }) => (
            <button
              key={id}
              type="button"
              aria-pressed={id === tab}
              onClick={() => choose({ tab: id, latest: latest.id })}
            >
              {title}
            </button>
          ))}
        </div>
      )}
      {shown ? (
        <RunView key={shown.id} replay={shown.replay} />
      ) : (
        <Comparison runs={compared} titleOf={titleOf} />
      )}
    </>
  );
}

/** One column for each run, with the same scales in all of them. */
function Comparison({
  runs,
  titleOf,
}: {
  readonly runs: readonly ShownRun[];
  readonly titleOf: (run: ShownRun) => string;
}) {
  const replays = runs.map(({ replay }) => replay);
  const scaleMs = Math.max(...replays.flatMap((replay) => replay.all('failover').map(failoverMs)));
  return (
    <div class="comparison">
      {runs.map((run) => {
        const { id, replay } = run;
        const [verdict] = replay.all('verdict');
        return (
          <section key={id} class="stack" aria-label={titleOf(run)}>
            <h2>{titleOf(run)}</h2>
            <Figures replay={replay} />
            {replay.all('failover').map((failover) => (
              <Panel key={nameOf(failover)} title="Where the time went">
                <FailoverPhases failover={failover} scaleMs={scaleMs} />
              </Panel>
            ))}
            <Charts replay={replay} peers={replays} />
            {verdict && <VerdictBanner verdict={{ ...verdict, text: '' }} />}
            {verdict && <Checks verdict={verdict} />}
          </section>
        );
      })}
    </div>
  );
}
