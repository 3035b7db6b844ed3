import { describe, expect, it } from 'vitest';
import { Claims } from '../../../broker/demo/claims.ts';
import { Recording } from '../../../broker/demo/recording.ts';
import { reportPage } from '../../../broker/demo/report.ts';

function page(): string {
  let now = 0;
  const recording = new Recording(() => now);
  const plot = recording.lines('Watermark <&>', 'records', 'steps');
  for (let index = 0; index < 10; index++) {
    now += 100;
    recording.point(plot, `node "${index % 2}"`, index * index);
  }
  recording.mark('fault', 'node 1 killed', 300);
  recording.mark('election', 'node 2 elected', 310);
  recording.mark('refusal', 'write refused');
  recording.mark('election', 'after the plot', 9_000);
  recording.bars('Gaps', 'ms', [{ label: 'kill <b>', value: 120 }]);
  recording.add('event', 'leader-elected <script>alert(1)</script>');
  const claims = new Claims();
  claims.equals('lost', 0, 0);
  const { elapsedMs } = recording;
  const outcome = { lesson: 'failover', summary: 'a & b', holds: true, elapsedMs };
  return reportPage({ ...outcome, claims: claims.all, recording });
}

describe('demo HTML report', () => {
  it('contains no external references or scripts', () => {
    const html = page();
    expect(html).not.toMatch(/https?:\/\/|<link|<script|@import|url\(/);
  });

  it('escapes HTML in all text', () => {
    const html = page();
    expect(html).toContain('leader-elected &#60;script&#62;');
    expect(html).toContain('a &#38; b');
    expect(html).not.toContain('kill <b>');
  });

  it('marks the faults, elections and refused writes within the time of a plot', () => {
    const marks = [...page().matchAll(/<g class="mark (\w+)"/g)].map(([, kind]) => kind);
    expect(marks).toEqual(['fault', 'election', 'refusal']);
  });

  it('has the verdict, every plot and the timeline', () => {
    const html = page();
    expect(html).toContain('The claim holds.');
    expect(html.match(/<svg /g)).toHaveLength(2);
    expect(html.match(/class="line" d="M[^"]*V/g)).toHaveLength(2);
    expect(html).toContain('<tr class="event">');
  });
});
