/** Mutants of Kafka's classic and consumer (KIP-848) group protocols. */
import type { Mutant } from '../patch.ts';

const classic = 'broker/coordinator/group/core/classic.ts';
const migration = 'broker/coordinator/group/core/migration.ts';

export const kafkaGroupMutants: readonly Mutant[] = [
  {
    name: 'offsets/remove-negative-offset',
    rule: 'negative-offsets-are-kept',
    breaks:
      'Committing a negative offset removes the offset, so a rewound group starts at the end.',
    patches: [
      {
        file: 'broker/api/group/group-api.ts',
        find: 'negativeOffset !== undefined && !isFormatKnown',
        replace: 'negativeOffset !== undefined',
      },
    ],
  },
  {
    name: 'offsets/load-negative-offset-as-zero',
    rule: 'negative-offsets-are-kept',
    breaks: 'A negative offset becomes 0 when its coordinator is loaded.',
    patches: [
      {
        file: 'broker/coordinator/group/record-codec.ts',
        find: 'return { offset, negativeOffset,',
        replace: 'return { offset,',
      },
    ],
  },
  {
    name: 'offsets/ignore-retention-time',
    rule: 'offsets-outlast-retention',
    breaks: 'An offset expires before the retention time of its commit.',
    patches: [
      {
        file: 'broker/coordinator/group/core/offsets.ts',
        find: '!isAbandoned || nowMs - committedAtMs <= ownMs',
        replace: '!isAbandoned',
      },
    ],
  },
  {
    name: 'kafka-group/skip-join-barrier',
    rule: 'one-assignment-per-generation',
    breaks: 'A generation begins before every member has rejoined.',
    patches: [{ file: classic, find: '!(isComplete || isOverdue)', replace: 'false' }],
  },
  {
    name: 'kafka-group/reassign-stable-generation',
    rule: 'one-assignment-per-generation',
    breaks: 'A leader replaces an assignment that members have already received.',
    patches: [
      {
        file: classic,
        find: "phase === 'stable' || sync.memberId !== leader",
        replace: 'sync.memberId !== leader',
      },
    ],
  },
  {
    name: 'kafka-group/accept-old-generation',
    rule: 'old-generations-cannot-commit',
    breaks: 'A classic member commits in a generation that has ended.',
    patches: [
      {
        file: 'broker/coordinator/group/core/offsets.ts',
        find: 'checkClassicSender(group, commit)',
        replace: 'checkClassicSender(group, { ...commit, generation: group.generation })',
      },
    ],
  },
  {
    name: 'kafka-group/accept-old-epoch',
    rule: 'old-generations-cannot-commit',
    breaks: 'A KIP-848 member commits a partition that it has since released.',
    patches: [
      {
        file: 'broker/coordinator/group/core/offsets.ts',
        find: 'polling.epoch ? !isStale',
        replace: 'polling.epoch ? true',
      },
    ],
  },
  {
    name: 'kafka-group/release-while-owned',
    rule: 'old-generations-cannot-commit',
    breaks: 'A revoked partition is reassigned while its KIP-848 member still owns it.',
    patches: [
      {
        file: 'broker/coordinator/group/core/polling.ts',
        find: 'if (mayOwn) return decided([]);',
        replace: '',
      },
    ],
  },
  {
    name: 'kafka-group/acknowledge-uncommitted-offset',
    rule: 'stored-offset-is-latest-commit',
    breaks: 'An offset commit is acknowledged before it is replicated.',
    patches: [
      {
        file: 'broker/coordinator/group/group-coordinator.ts',
        find: 'commit.memberId); await this.writeAndWait(decision.records);',
        replace: 'commit.memberId); this.write(decision.records, () => undefined);',
      },
    ],
  },
  {
    name: 'group-migration/forget-unreleased',
    rule: 'one-owner-per-partition',
    breaks: 'An upgrade frees partitions that a cooperative member has yet to release.',
    patches: [
      {
        file: migration,
        find: 'claim(taken, toKeys(reportedPartitions(member), catalog))',
        replace: '[]',
      },
    ],
  },
  {
    name: 'group-migration/forget-assignment',
    rule: 'one-owner-per-partition',
    breaks: "An upgrade frees the classic members' partitions.",
    patches: [
      {
        file: migration,
        find: 'held.set(key, { assignedGeneration: epoch, revoked: undefined });',
        replace: '{}',
      },
    ],
  },
  {
    name: 'group-migration/release-while-owned',
    rule: 'one-owner-per-partition',
    breaks: 'A join releases partitions that its cooperative member still owns.',
    patches: [{ file: migration, find: '!owned.has(key)', replace: 'true' }],
  },
  {
    name: 'group-migration/trust-first-assignment',
    rule: 'one-owner-per-partition',
    breaks: 'The first leader after a downgrade hands out partitions that are still owned.',
    patches: [{ file: classic, find: 'owners.size > 0', replace: 'false' }],
  },
  {
    name: 'group-migration/accept-old-generation',
    rule: 'old-generations-cannot-commit',
    breaks: 'A classic member of a mixed group commits a partition that it has released.',
    patches: [
      {
        file: 'broker/coordinator/group/core/offsets.ts',
        find: 'checkGeneration(polling.epoch, commit)',
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'group-migration/accept-released-partition',
    rule: 'old-generations-cannot-commit',
    breaks: 'A member commits a partition that it released at the barrier just before an upgrade.',
    patches: [
      {
        file: 'broker/coordinator/group/core/offsets.ts',
        find: '!member.held.has(partition)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'group-migration/fence-on-downgrade',
    rule: 'type-change-fences-no-member',
    breaks: 'A downgrade fences the members that remain.',
    patches: [
      {
        file: classic,
        find: '? downgraded.epoch : generation',
        replace: '? generation : generation',
      },
    ],
  },
  {
    name: 'group-session/restart-at-load',
    rule: 'sessions-last-their-timeout',
    breaks: "Each coordinator restarts a dead member's session.",
    patches: [
      {
        file: 'broker/coordinator/group/core/sessions.ts',
        find: 'nowMs - (wait?.silentMs ?? 0)',
        replace: 'nowMs',
      },
    ],
  },
  {
    name: 'group-session/keep-ended-silence',
    rule: 'sessions-last-their-timeout',
    breaks: 'A live member is removed for a silence that it has ended.',
    patches: [
      {
        file: 'broker/coordinator/group/member-sessions.ts',
        find: 'isSilent = false; this.#storeWait(group, memberId, session);',
        replace: 'isSilent = false;',
      },
    ],
  },
];
