import { expect, it } from 'vitest';
import { recordsBehind } from '../../../../../tools/console/web/core/partition-health.ts';
import { buildState, message, snapshot } from './feed-fixtures.ts';

it('counts followers as behind, but not a leader that has yet to flush its own records', () => {
  const unflushed = message({ replicas: [[1, 0, 1, 0, 100, 98, 80, 1]] });
  const [view] = buildState(snapshot, unflushed).ordered;
  expect([1, 2, 3].map((node) => view && recordsBehind(view, node))).toEqual([0, 20, 90]);
});
