/** The runs of one lesson, each on a tab of its own, and side by side if there are several. */
import { useState } from 'preact/hooks';
import { type Choices, formatChoices, type LessonInfo } from '../../lesson-messages.ts';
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
  const decided = runs.filter(({ replay }) =>
    replay.all('verdict').some(({ outcome }) => outcome === 'holds' || outcome === 'fails'),
  );
  const compared = decided.filter((run) => !isRepeated(run, decided));
  const canCompare = compared.length > 1;
  const defaultTab = canCompare && compared.includes(latest) ? comparisonTab : latest.id;
  const isChoiceShown = chosen.tab === comparisonTab || runs.some(({ id }) => id === chosen.tab);
  const tab = chosen.latest === latest.id && isChoiceShown ? chosen.tab : defaultTab;
  const shown = runs.find(({ id }) => id === tab);
  const varied = (lesson.choices ?? []).filter(({ name }) =>
    runs.some(({ choices }) => choices[name] !== latest.choices[name]),
  );
  const titleOf = ({ choices }: ShownRun): string =>
    formatChoices(Object.fromEntries(varied.map(({ name }) => [name, choices[name] ?? ''])));
  const tabs = runs.map((run) => ({
    id: run.id,
    title: isRepeated(run, runs) ? `Previous run ${titleOf(run)}` : titleOf(run) || 'Latest run',
  }));
  const shared = Object.entries(latest.choices).filter(
    ([name]) => !varied.some((choice) => choice.name === name),
  );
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
          {shared.length > 0 && (
            <span class="muted">Every run has {formatChoices(Object.fromEntries(shared))}.</span>
          )}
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

/** Whether a later one of `runs` has the same choices. */
function isRepeated(run: ShownRun, runs: readonly ShownRun[]): boolean {
  return (
    runs.findLast(({ choices }) => formatChoices(choices) === formatChoices(run.choices)) !== run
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
            <VerdictBanner replay={replay} isBrief />
            {verdict && <Checks verdict={verdict} />}
          </section>
        );
      })}
    </div>
  );
}
