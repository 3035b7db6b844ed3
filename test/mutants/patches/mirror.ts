/** Mutants of the mirror and its promotion. */
import type { Mutant } from '../patch.ts';

const batches = 'broker/tools/mirror/core/committed-batches.ts';
const progress = 'broker/tools/mirror/core/progress.ts';
const topics = 'broker/tools/mirror/core/topics.ts';
const copy = 'broker/tools/mirror/partition-copy.ts';
const pair = 'broker/tools/mirror/partition-pair.ts';
const promotion = 'broker/tools/mirror/promotion.ts';

export const mirrorMutants: readonly Mutant[] = [
  {
    name: 'mirror/copy-aborted',
    rule: 'S92',
    breaks: 'Aborted records are copied.',
    patches: [
      {
        file: batches,
        find: '(isTransactional(header) && aborting.has(header.producerId))',
        replace: 'false',
      },
    ],
  },
  {
    name: 'mirror/hide-after-abort',
    rule: 'S92',
    breaks: "A producer's transactions after an abort are taken for aborted too.",
    patches: [
      {
        file: batches,
        find: 'if (isControl(header)) aborting.delete(header.producerId);',
        replace: '',
      },
    ],
  },
  {
    name: 'mirror/ignore-truncation',
    rule: 'S92',
    breaks: 'A source that has grown past the mirror again is not compared with it.',
    patches: [
      {
        file: pair,
        find: 'if (difference !== undefined) return truncated(describeDifference(difference));',
        replace: '',
      },
    ],
  },
  {
    name: 'mirror/hide-deleted-prefix',
    rule: 'S92',
    breaks: 'The mirror passes records that the source deleted uncopied, and does not say so.',
    patches: [{ file: copy, find: 'this.#passDeleted(mirror.end, source.start);', replace: '' }],
  },
  {
    name: 'mirror/apply-own-retention',
    rule: 'S92',
    breaks: 'Retention deletes records that the source still has.',
    patches: [
      {
        file: 'proto/model/topic-settings.ts',
        find: "topicState(read('guard.lock')).kind === 'mirroring'",
        replace: 'false',
      },
    ],
  },
  {
    name: 'mirror/mix-topics',
    rule: 'S93',
    breaks: 'A recreated source is copied into the old mirror.',
    patches: [
      {
        file: topics,
        find: 'if (known !== origin)',
        replace: "if (known === '')",
      },
    ],
  },
  {
    name: 'mirror/accept-late-mirror',
    rule: 'S93',
    breaks: 'A mirror changes offsets and deletes records after the promotion.',
    patches: [
      {
        file: 'broker/api/produce/closed-topics.ts',
        find: 'expected === undefined || expected === guardLock',
        replace: 'true',
      },
    ],
  },
  {
    name: 'mirror/offsets-before-outputs',
    rule: 'S94',
    breaks: 'Offsets are committed while outputs have yet to be copied.',
    patches: [
      { file: 'broker/tools/mirror/mirror.ts', find: '(copy.end ?? -1) < end', replace: 'false' },
    ],
  },
  {
    name: 'mirror/force-newest-offsets',
    rule: 'S94',
    breaks: 'A forced promotion takes offsets whose outputs are missing.',
    patches: [
      { file: promotion, find: 'last !== undefined && isComplete', replace: 'last !== undefined' },
    ],
  },
  {
    name: 'mirror/rewind-moved-group',
    rule: 'S94',
    breaks: 'A group that has come to this cluster is moved back.',
    patches: [{ file: progress, find: 'mirror?.hasHadMembers === true', replace: 'false' }],
  },
  {
    name: 'mirror/promote-while-behind',
    rule: 'S95',
    breaks: 'A topic is promoted before its last records are copied.',
    patches: [
      {
        file: progress,
        find: 'if (mirror.end === source.end) return undefined;',
        replace: 'return undefined;',
      },
    ],
  },
  {
    name: 'mirror/promote-while-written',
    rule: 'S95',
    breaks: 'A topic is promoted while its source grows.',
    patches: [{ file: progress, find: 'source.end !== earlierEnd', replace: 'false' }],
  },
  {
    name: 'mirror/promote-active-group',
    rule: 'S95',
    breaks: 'A topic is promoted while a group reads its source.',
    patches: [{ file: progress, find: 'now.activeGroups.includes(state.group)', replace: 'false' }],
  },
];
