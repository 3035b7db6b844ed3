/**
 * The reporter of the fast and the slow suite, which share their files and differ by the tag `slow`.
 *
 * Vitest counts the other suite's tests as skipped, which would hide a test that really is skipped.
 */
import type { RunnerTask, RunnerTestFile } from 'vitest';
import { MinimalReporter, type Vitest } from 'vitest/node';

/** Whether the run's tag filter, "slow" or "not slow", leaves a test to the other suite. */
export function isInOtherSuite({ config }: Vitest, tags: readonly string[] = []): boolean {
  const [filter] = config.tagsFilter ?? [];
  return filter === (tags.includes('slow') ? 'not slow' : 'slow');
}

export default class TagReporter extends MinimalReporter {
  override reportTestSummary(files: RunnerTestFile[], errors: unknown[], leaks: number): void {
    super.reportTestSummary(this.#ownTasks(files), errors, leaks);
  }

  #ownTasks<Task extends RunnerTask>(tasks: readonly Task[]): Task[] {
    return tasks.flatMap((task) => {
      if (task.type === 'test') return isInOtherSuite(this.ctx, task.tags) ? [] : [task];
      const own = this.#ownTasks(task.tasks);
      // A file that fails to load has no tests.
      return own.length > 0 || task.result?.state === 'fail' ? [{ ...task, tasks: own }] : [];
    });
  }
}
