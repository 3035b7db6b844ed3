import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { Recording } from '../../../../tools/demo/recorder/recording.ts';
import { detectStyle, Story, wrapText } from '../../../../tools/demo/recorder/story.ts';
import { createOutput } from '../../../../tools/lib/command-line/output.ts';

function outputOf(columns?: number) {
  const sink = { write: () => true, once: () => undefined };
  const out = columns === undefined ? sink : { ...sink, columns };
  return createOutput({ out, err: sink }, false);
}

function createStory(width: number, hasColor: boolean): { story: Story; lines: string[] } {
  const lines: string[] = [];
  const recording = new Recording(() => 1_234);
  return { story: new Story(recording, (line) => lines.push(line), { width, hasColor }), lines };
}

describe('demo terminal output', () => {
  it('uses no colour without a terminal, with NO_COLOR, or with TERM=dumb', () => {
    expect(detectStyle(outputOf(), {})).toEqual({ width: 100, hasColor: false });
    expect(detectStyle(outputOf(80), {})).toEqual({ width: 80, hasColor: true });
    expect(detectStyle(outputOf(80), { NO_COLOR: '1' }).hasColor).toBe(false);
    expect(detectStyle(outputOf(80), { TERM: 'dumb' }).hasColor).toBe(false);
    const { story, lines } = createStory(60, false);
    story.chapter('begins');
    story.explain('because');
    story.verdict({ outcome: 'holds', claims: [], text: 'take this' });
    expect(lines.join('')).not.toContain('\u001b');
  });

  it('never prints a line longer than the terminal width', async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.stringMatching(/^[a-z]{1,12}$/), { minLength: 1, maxLength: 60 }),
        fc.integer({ min: 40, max: 120 }),
        (words, width) => {
          const { story, lines } = createStory(width, false);
          story.step(words.join(' '));
          for (const line of lines) expect(line.length).toBeLessThanOrEqual(width);
          expect(lines.join(' ')).toContain(words[0]);
        },
      ),
    );
  });

  it('wraps between words and loses none', async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.stringMatching(/^\S{1,30}$/), { minLength: 1, maxLength: 40 }),
        fc.integer({ min: 5, max: 80 }),
        (words, width) => {
          expect(wrapText(words.join(' '), width).join(' ')).toBe(words.join(' '));
        },
      ),
    );
  });

  it('ends a failed verdict by stating that the claim does not hold', () => {
    const { story, lines } = createStory(80, false);
    const claims = [{ claim: 'Nothing was lost.', observed: '1', expected: '0', holds: false }];
    story.verdict({ outcome: 'fails', claims, text: '' });
    expect(lines.at(-1)).toBe('The claim does not hold.');
    expect(lines.join('\n')).toContain('1 (expected 0)');
  });

  it('tells the same event on several partitions once, in order of time, and none from the setup', () => {
    const { story, lines } = createStory(120, false);
    story.event(-1, ['event', 'Setup.']);
    story.chapter('Begin.');
    story.event(30, ['election', 'Elected.'], 'orders/1');
    story.event(20, ['loss', 'Fenced.']);
    story.event(40, ['election', 'Elected.'], 'orders/0');
    story.step('End.');
    expect(lines.slice(2, -1)).toEqual([
      '  0.02 s ▼ Fenced.',
      '  0.04 s ★ orders/0 and orders/1: Elected.',
    ]);
  });
});
