import { describe, expect, it } from 'vitest';
import type { LessonReport } from '../../../../../tools/console/lesson-messages.ts';
import { reportPage } from '../../../../../tools/demo/lessons/harness/report.ts';

describe('recorded lesson file', () => {
  it('embeds its data so that no recorded text becomes markup', () => {
    const text = '</script><script>alert(1)</script><!--';
    const report: LessonReport = {
      lesson: { name: 'failover', title: text, summary: text },
      runs: [{ choices: {}, facts: [{ kind: 'narration', atMs: 1, style: 'event', text }] }],
    };
    const html = reportPage(report);
    expect(html.match(/<\/script/g)).toHaveLength(2);
    expect(JSON.parse(/id="report">(.*?)<\/script>/.exec(html)?.[1] ?? '')).toEqual(report);
  });
});
