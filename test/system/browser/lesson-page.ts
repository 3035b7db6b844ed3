/** Drives a lesson and its replay in a browser. */
import type { Page } from 'playwright-core';

/** A lesson ends itself after two minutes. */
const lessonTimeoutMs = 130_000;

/** Runs a lesson with one click on the list, and returns its outcome once it has cleaned up. */
export async function runLesson(page: Page, name: string): Promise<string | null> {
  await page.getByRole('navigation').getByRole('link', { name: 'Lessons' }).click();
  await page.locator(`[data-lesson="${name}"] button`).click();
  await page.getByRole('button', { name: 'Cancel' }).waitFor();
  await waitForEnd(page);
  return page.locator('.verdict').first().getAttribute('data-outcome');
}

export function waitForEnd(page: Page): Promise<void> {
  return page
    .getByRole('button', { name: 'Run again', exact: true })
    .waitFor({ timeout: lessonTimeoutMs });
}

/** Matches a narration that is not a plain sentence, such as one with raw field names. */
export const rawNarration = /\b[a-z]+[A-Z]|; \w+ \d|undefined|NaN|[^.]$/;

/** What the replay shows at one step. */
export interface Step {
  readonly text: string;
  /** The text of the replica picture, with single spaces. */
  readonly picture: string;
  /** The records marked as lost, such as `orders/0 at 1`. */
  readonly lost: readonly string[];
  /** The leader epochs in each drawn log, by partition and node, such as `orders/0 on 2`. */
  readonly epochs: Readonly<Record<string, string>>;
}

const readStep = `(() => {
  const all = (selector, root = document) => [...root.querySelectorAll(selector)];
  const partitionOf = (element) => element.closest('[data-partition]').dataset.partition;
  return {
    text: document.querySelector('.story [aria-current] .story-text').textContent,
    picture: document.querySelector('.pictures').innerText.replace(/\\s+/g, ' '),
    lost: all('[data-lost]').map((cell) => partitionOf(cell) + ' at ' + cell.dataset.lost),
    epochs: Object.fromEntries(all('.log-row[data-replica]').map((row) => [
      partitionOf(row) + ' on ' + row.dataset.replica,
      all('[data-epoch]', row).map((range) => range.dataset.epoch).join(),
    ])),
  };
})()`;

/** Goes to the first step, and presses the right arrow key until the last. */
export async function stepThrough(
  page: Page,
  onStep?: (step: Step) => Promise<void>,
): Promise<Step[]> {
  const lines = page.locator('.story button');
  const count = await lines.count();
  const steps: Step[] = [];
  await lines.first().click();
  for (let index = 0; index < count; index++) {
    await page.getByText(`Step ${index + 1} of ${count}`).waitFor();
    const step = await page.evaluate<Step>(readStep);
    steps.push(step);
    await onStep?.(step);
    await page.keyboard.press('ArrowRight');
  }
  return steps;
}

/** The rows of the table of lost records, such as `orders/0 1 1 leader alone`. */
export async function lostRecords(page: Page): Promise<string[]> {
  for (const folded of await page.locator('.lost-records:not([open]) summary').all())
    await folded.click();
  const rows = await page.locator('.lost-records tbody tr').allInnerTexts();
  return rows.map((row) => row.replaceAll(/\s+/g, ' ').trim());
}
