/** Mutants of the mirror and its promotion. */
import type { Mutant } from '../patch.ts';

const aclCopy = 'tools/mirror/acl-copy.ts';
const acls = 'tools/mirror/core/acls.ts';
const batches = 'tools/mirror/core/committed-batches.ts';
const progress = 'tools/mirror/core/progress.ts';
const topics = 'tools/mirror/core/topics.ts';
const copy = 'tools/mirror/partition-copy.ts';
const pair = 'tools/mirror/partition-pair.ts';
const promotion = 'tools/mirror/promotion.ts';

export const mirrorMutants: readonly Mutant[] = [
  {
    name: 'mirror/copy-aborted',
    rule: 'mirror-keeps-offsets',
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
    rule: 'mirror-keeps-offsets',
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
    rule: 'mirror-keeps-offsets',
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
    rule: 'mirror-keeps-offsets',
    breaks: 'The mirror passes records that the source deleted uncopied, and does not say so.',
    patches: [{ file: copy, find: 'this.#passDeleted(mirror.end, source.start);', replace: '' }],
  },
  {
    name: 'mirror/apply-own-retention',
    rule: 'mirror-keeps-offsets',
    breaks: 'Retention deletes records that the source still has.',
    patches: [
      {
        file: 'proto/model/settings/topic-settings.ts',
        find: "topicState(read('guard.lock')).kind === 'mirroring'",
        replace: 'false',
      },
    ],
  },
  {
    name: 'mirror/mix-topics',
    rule: 'mirror-owns-its-topics',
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
    rule: 'mirror-owns-its-topics',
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
    rule: 'mirror-records-before-offsets',
    breaks: 'Offsets are committed while outputs have yet to be copied.',
    patches: [{ file: 'tools/mirror/mirror.ts', find: '(copy.end ?? -1) < end', replace: 'false' }],
  },
  {
    name: 'mirror/force-newest-offsets',
    rule: 'mirror-records-before-offsets',
    breaks: 'A forced promotion takes offsets whose outputs are missing.',
    patches: [{ file: promotion, find: 'isComplete ? await', replace: 'true ? await' }],
  },
  {
    name: 'mirror/rewind-moved-group',
    rule: 'mirror-records-before-offsets',
    breaks: 'A group that has come to this cluster is moved back.',
    patches: [{ file: progress, find: 'mirror?.hasHadMembers === true', replace: 'false' }],
  },
  {
    name: 'mirror/promote-while-behind',
    rule: 'promote-only-when-quiet',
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
    rule: 'promote-only-when-quiet',
    breaks: 'A topic is promoted while its source grows.',
    patches: [{ file: progress, find: 'source.end !== earlierEnd', replace: 'false' }],
  },
  {
    name: 'mirror/promote-active-group',
    rule: 'promote-only-when-quiet',
    breaks: 'A topic is promoted while a group reads its source.',
    patches: [{ file: progress, find: 'now.activeGroups.includes(state.group)', replace: 'false' }],
  },
  {
    name: 'mirror/select-only-existing-denials',
    rule: 'mirrored-acls-never-widen',
    breaks: 'A prefix or wildcard is copied without the denials that limit it.',
    patches: [
      {
        file: acls,
        find: 'limitsAllowance(acl) && !appliesToAny(acl, promoted)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'mirror/allow-before-forbidding',
    rule: 'mirrored-acls-never-widen',
    breaks: 'Allowances are copied before denials.',
    patches: [
      { file: acls, find: '[...forbidding, ...allowing]', replace: '[...allowing, ...forbidding]' },
    ],
  },
  {
    name: 'mirror/ignore-uncopied-denial',
    rule: 'mirrored-acls-never-widen',
    breaks: 'Allowances are copied although a denial cannot be.',
    patches: [
      { file: acls, find: 'refusals.length > 0 ? forbidding', replace: 'false ? forbidding' },
    ],
  },
  {
    name: 'mirror/lift-needed-denial',
    rule: 'mirrored-acls-never-widen',
    breaks: 'A denial is lifted although it limits an allowance that only this cluster has.',
    patches: [{ file: acls, find: 'own.some((acl) => overlap(acl, denial))', replace: 'false' }],
  },
  {
    name: 'mirror/open-deleted-topic',
    rule: 'mirrored-acls-never-widen',
    breaks: 'The mirror of a topic that the source has deleted loses its denials.',
    patches: [{ file: acls, find: 'appliesToAny(denial, local.orphans)', replace: 'false' }],
  },
  {
    name: 'mirror/open-promoted-topic',
    rule: 'mirrored-acls-never-widen',
    breaks: 'An allowance is copied without its denial on a promoted topic.',
    patches: [
      { file: acls, find: 'leftBehind.some((acl) => overlap(allowance, acl))', replace: 'false' },
    ],
  },
  {
    name: 'mirror/records-before-denials',
    rule: 'mirrored-acls-never-widen',
    breaks: 'Records do not wait for the ACLs.',
    patches: [{ file: copy, find: 'await acls?.pass();', replace: '' }],
  },
  {
    name: 'mirror/records-overtake-denials',
    rule: 'mirrored-acls-never-widen',
    breaks: 'Records are appended before every broker has the ACLs.',
    patches: [{ file: aclCopy, find: 'await clusters.awaitBrokers();', replace: '' }],
  },
  {
    name: 'mirror/forget-copied-acls',
    rule: 'mirrored-acls-never-widen',
    breaks: 'An allowance that the source has revoked stays.',
    patches: [
      { file: acls, find: 'isHere(acl) ? [acl] : [acl, receiptOf(acl)]', replace: '[acl]' },
    ],
  },
  {
    name: 'mirror/revoke-promoted-rights',
    rule: 'mirrored-acls-never-widen',
    breaks: 'A mirror of other topics revokes the rights on a promoted one.',
    patches: [{ file: promotion, find: 'await adoptAcls(clusters, topics);', replace: '' }],
  },
  {
    name: 'mirror/promote-old-acls',
    rule: 'promotion-is-complete',
    breaks: 'A promotion does not copy the last ACLs.',
    patches: [{ file: promotion, find: 'readMark(local).copiesAcls', replace: 'false' }],
  },
  {
    name: 'mirror/promote-over-overrides',
    rule: 'promotion-is-complete',
    breaks: 'A promotion undoes the settings that the operator has replaced.',
    patches: [{ file: topics, find: 'choices.includes(name)', replace: 'false' }],
  },
  {
    name: 'mirror/promote-refused-settings',
    rule: 'promotion-is-complete',
    breaks: 'A topic is promoted although its settings cannot be copied.',
    patches: [{ file: promotion, find: '...refusedSettings, ', replace: '' }],
  },
  {
    name: 'mirror/keep-deleted-group',
    rule: 'promotion-is-complete',
    breaks: 'A group that the source has deleted keeps its offsets.',
    patches: [{ file: progress, find: '!kept.has(partitionName(entry))', replace: 'false' }],
  },
];
