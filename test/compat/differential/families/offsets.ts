/** Commits, fetches and deletes the offsets of a group that never has members. */
import type { Family } from '../sequence.ts';
import { OffsetSteps, outsider } from './offset-steps.ts';

export const offsets: Family = {
  name: 'offsets',
  goals: ['OffsetCommit NONE', 'OffsetDelete GROUP_ID_NOT_FOUND', 'DeleteGroups NONE'],
  async run(s) {
    const steps = new OffsetSteps(s, s.name('g'), await s.createTopic('t', 2));
    const actions = [
      () => steps.commit(outsider),
      () => steps.fetch([0, 1]),
      () => steps.fetch(),
      () => steps.delete(),
      () => steps.deleteGroup(),
    ];
    for (let count = 0; count < 30; count++) await s.pick(actions)();
  },
};
