/** Mutants of Kafka's classic and consumer (KIP-848) group protocols. */
import type { Mutant } from '../patch.ts';

const classic = 'broker/coordinator/group/core/classic.ts';

export const kafkaGroupMutants: readonly Mutant[] = [
  {
    name: 'kafka-group/skip-join-barrier',
    rule: 'S44',
    breaks: 'A generation begins before every member has rejoined.',
    patches: [{ file: classic, find: '!(isComplete || isOverdue)', replace: 'false' }],
  },
  {
    name: 'kafka-group/reassign-stable-generation',
    rule: 'S44',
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
    rule: 'S45',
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
    rule: 'S45',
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
    rule: 'S45',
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
    rule: 'S46',
    breaks: 'An offset commit is acknowledged before it is replicated.',
    patches: [
      {
        file: 'broker/coordinator/group/group-shard.ts',
        find: 'commit.memberId); await this.writeAndWait(decision.records);',
        replace: 'commit.memberId); this.write(decision.records, () => undefined);',
      },
    ],
  },
];
