import { describe, expect, it } from 'vitest';
import { type Lesson, playLesson } from '../../../../../tools/demo/lessons/harness/lesson.ts';
import { until } from '../../../../../tools/testing/cluster-view.ts';

async function outputOf(play: Lesson['play']) {
  const lines: string[] = [];
  const load = () => Promise.resolve({ takeaway: 'It works.', play });
  const { verdict } = await playLesson(
    { name: 'test', title: 'Test', summary: 'A claim.', load },
    {
      choices: {},
      print: (line) => lines.push(line),
      style: { width: 200, hasColor: false },
      environment: {},
      signal: new AbortController().signal,
    },
  );
  return { outcome: verdict.outcome, text: lines.join('\n') };
}

describe('outcome of a lesson', () => {
  it('includes the takeaway only if every claim holds', async () => {
    const lose = (count: number) =>
      outputOf(async ({ claims }) => claims.equals('Nothing was lost.', count, 0));
    expect(await lose(0)).toEqual({
      outcome: 'holds',
      text: expect.stringMatching(/Takeaway: It works\.$/) as string,
    });
    expect(await lose(1)).toEqual({
      outcome: 'fails',
      text: expect.stringMatching(/The claim does not hold\.$/) as string,
    });
  });

  it('says what it was waiting for when time ran out, and passes no verdict on the claim', async () => {
    const { outcome, text } = await outputOf(async () => {
      await until(
        () => Promise.resolve({ isr: [1] }),
        () => false,
        'an ISR of 3',
        1,
      );
    });
    expect(outcome).toBe('timed-out');
    expect(text).toMatch(/The lesson ran out of time.*\n.*waiting for: an ISR of 3\./);
    expect(text).not.toMatch(/does not hold|"isr"/);
  });

  it('reports an error as such', async () => {
    const { outcome, text } = await outputOf(() =>
      Promise.reject(new Error('the disk is on fire')),
    );
    expect(outcome).toBe('error');
    expect(text).toMatch(/stopped with an error.*\n.*the disk is on fire/);
  });
});
