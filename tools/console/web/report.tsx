/** The entry point of the file that `highwater demo --record` writes, which embeds its own data. */
import { render } from 'preact';
import { formatChoices, type LessonReport } from '../lesson-messages.ts';
import { Page } from './components/layout.tsx';
import { Replay } from './core/replay.ts';
import { LessonRuns } from './lessons/lesson-runs.tsx';

const { lesson, runs } = JSON.parse(
  document.querySelector('#report')?.textContent ?? '',
) as LessonReport;
const shown = runs.map(({ choices, facts }, index) => ({
  id: String(index),
  choices,
  replay: new Replay(facts),
}));
const choices = runs.length === 1 ? formatChoices(runs[0]?.choices ?? {}) : '';

function draw(): void {
  render(
    <Page title={lesson.title}>
      <p class="muted">
        {lesson.summary} Recorded from real Highwater processes on one machine
        {choices && `, with ${choices}`}.
      </p>
      <LessonRuns lesson={lesson} runs={shown} />
    </Page>,
    document.querySelector('main') ?? document.body,
  );
}

matchMedia('(prefers-color-scheme: dark)').addEventListener('change', draw);
draw();
