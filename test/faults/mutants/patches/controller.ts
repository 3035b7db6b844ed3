/** Mutants of controller decisions: ISR changes, fencing, registration and reassignment. */
import { type Mutant, withoutAssertions } from '../patch.ts';

export const controllerMutants: readonly Mutant[] = [
  {
    name: 'controller/reuse-leader-epoch',
    rule: 'only-controller-elects',
    breaks: 'An election runs under the old leader epoch.',
    patches: [
      {
        file: 'controller/state/core/partition-state.ts',
        find: 'state.leaderEpoch + 1',
        replace: 'state.leaderEpoch',
      },
    ],
  },
  {
    name: 'controller/reuse-partition-epoch',
    rule: 'only-controller-elects',
    breaks: 'A partition change keeps the old partition epoch.',
    patches: [
      {
        file: 'controller/state/core/partition-state.ts',
        find: 'state.partitionEpoch + 1',
        replace: 'state.partitionEpoch',
      },
    ],
  },
  {
    name: 'controller/accept-stale-proposal',
    rule: 'proposals-need-current-epochs',
    breaks: 'An ISR proposal with a stale leader or partition epoch is accepted.',
    patches: [
      {
        file: 'controller/state/core/alter-partitions.ts',
        find: 'proposal.partitionEpoch !== partition.partitionEpoch',
        replace: 'false',
      },
      {
        file: 'controller/state/core/alter-partitions.ts',
        find: 'proposal.leaderEpoch < partition.leaderEpoch',
        replace: 'false',
      },
    ],
  },
  {
    name: 'controller/accept-stale-broker-epoch',
    rule: 'proposals-need-current-epochs',
    breaks: 'A request from an earlier incarnation of a broker is accepted.',
    patches: [
      {
        file: 'controller/state/core/brokers/heartbeat.ts',
        find: 'broker.brokerEpoch === brokerEpoch',
        replace: 'true',
      },
    ],
  },
  {
    name: 'controller/admit-restarted-broker',
    rule: 'reject-ineligible-members',
    breaks: 'A broker joins the ISR although it restarted after the leader checked it.',
    patches: [
      {
        file: 'controller/state/core/alter-partitions.ts',
        find: 'registered === brokerEpoch',
        replace: 'true',
      },
    ],
  },
  {
    name: 'controller/admit-fenced-broker',
    rule: 'reject-ineligible-members',
    breaks: 'A broker joins the ISR while it is fenced or shutting down.',
    patches: [
      {
        file: 'controller/state/core/alter-partitions.ts',
        find: '!isAdded || mayJoinIsr(image, hosted, nodeId)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'controller/never-fill-elr',
    rule: 'elr-below-min-isr',
    breaks: 'A replica that leaves the ISR below min ISR does not enter the ELR.',
    patches: [
      withoutAssertions('controller/state/core/partition-state.ts'),
      {
        file: 'controller/state/core/partition-state.ts',
        find: 'removed = without(state.isr, isr)',
        replace: 'removed = noNodes',
      },
    ],
  },
  {
    name: 'controller/default-min-isr-skips-partitions',
    rule: 'min-isr-changes',
    breaks: 'A new default min ISR leaves the epochs and ELRs of the partitions as they are.',
    patches: [
      {
        file: 'controller/state/core/brokers/dynamic-settings.ts',
        find: 'records.push(...outcome.records);',
        replace: '',
      },
    ],
  },
  {
    name: 'controller/never-clear-elr',
    rule: 'elr-below-min-isr',
    breaks: 'The ELR is kept after the ISR has reached min ISR again.',
    patches: [
      {
        file: 'controller/state/core/partition-state.ts',
        find: 'next.isr.length >= partitionMinIsr(topic, next)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'controller/overlap-isr-and-elr',
    rule: 'elr-below-min-isr',
    breaks: 'A replica that joins the ISR stays in the ELR.',
    patches: [
      {
        file: 'controller/state/core/partition-state.ts',
        find: 'without(union(state.elr, removed), isr)',
        replace: 'union(state.elr, removed)',
      },
    ],
  },
  {
    name: 'controller/keep-fenced-leader-in-isr',
    rule: 'leave-isr-before-fencing',
    breaks: 'A fenced leader stays in the ISR.',
    patches: [
      {
        file: 'controller/state/core/brokers/fencing.ts',
        find: 'without(partition.isr, [node])',
        replace: 'without(partition.isr, isLeader ? [] : [node])',
      },
    ],
  },
  {
    name: 'controller/ignore-lost-storage',
    rule: 'mark-suspects-first',
    breaks: 'A broker registers with lost storage, and its replicas do not become suspect.',
    patches: [
      {
        file: 'controller/state/core/brokers/registration.ts',
        find: 'assessLogs(request, storage)',
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'controller/trust-unclean-restart',
    rule: 'replica-eligibility',
    breaks: 'A replica is fully trusted after an unclean shutdown.',
    patches: [
      {
        file: 'controller/state/core/brokers/fencing.ts',
        find: "trust === 'unconfirmed'",
        replace: 'false',
      },
    ],
  },
  {
    name: 'controller/forget-last-known-elr',
    rule: 'wait-for-former-members',
    breaks: 'A suspect ISR or ELR member does not enter the last known ELR.',
    patches: [
      {
        file: 'controller/state/core/partition-state.ts',
        find: 'wasMember ? union(sets.lastKnownElr, [node]) : sets.lastKnownElr',
        replace: 'sets.lastKnownElr',
      },
    ],
  },
  {
    name: 'controller/unfence-before-catch-up',
    rule: 'unfence-when-caught-up',
    breaks: 'A broker is unfenced before it has applied its own registration.',
    patches: [
      {
        file: 'controller/state/core/brokers/heartbeat.ts',
        find: 'request.revision >= brokerEpoch',
        replace: 'true',
      },
    ],
  },
  {
    name: 'controller/remove-replicas-early',
    rule: 'add-before-removing',
    breaks: 'A reassignment removes replicas before the new ones are in the ISR.',
    patches: [
      {
        file: 'controller/state/core/reassignment.ts',
        find: 'adding.every((node) => isr.includes(node))',
        replace: 'true',
      },
    ],
  },
  {
    name: 'controller/reassign-below-min-isr',
    rule: 'add-before-removing',
    breaks: 'A reassignment shrinks the ISR below min ISR.',
    patches: [
      withoutAssertions('controller/state/core/reassignment.ts'),
      {
        file: 'controller/state/core/reassignment.ts',
        find: '|| needsOutgoingReplicas(topic, state)) return undefined;',
        replace: ') return undefined;',
      },
    ],
  },
  {
    name: 'controller/remove-leader-without-transfer',
    rule: 'add-before-removing',
    breaks: 'A reassignment removes the leader without a leadership transfer.',
    patches: [
      {
        file: 'controller/state/core/reassignment.ts',
        find: 'if (removing.includes(leader))',
        replace: 'if (false)',
      },
    ],
  },
  {
    name: 'controller/remove-semi-sync-member',
    rule: 'add-before-removing',
    breaks: 'A reassignment removes a replica that is still in the semi-sync set.',
    patches: [
      {
        file: 'controller/state/core/reassignment.ts',
        find: 'if (!areSettled) return undefined;',
        replace: '',
      },
    ],
  },
];
