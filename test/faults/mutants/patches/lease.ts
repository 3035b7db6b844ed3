/** Mutants of broker registration, heartbeats and the broker lease. */
import type { Mutant } from '../patch.ts';

export const leaseMutants: readonly Mutant[] = [
  {
    name: 'lease/count-from-response',
    rule: 'broker-leases',
    breaks: 'The lease counts from the heartbeat response instead of the request.',
    patches: [
      {
        file: 'broker/cluster/core/membership.ts',
        find: 'fromMs: input.sentMs',
        replace: 'fromMs: input.nowMs',
      },
    ],
  },
  {
    name: 'lease/renew-without-majority',
    rule: 'broker-leases',
    breaks: 'A controller without a majority renews the lease.',
    patches: [
      { file: 'broker/cluster/core/membership.ts', find: '&& response.renewsLease', replace: '' },
    ],
  },
  {
    name: 'lease/resume-with-stale-metadata',
    rule: 'broker-leases',
    breaks: 'An expired lease resumes before the broker learns which partitions it lost.',
    patches: [
      {
        file: 'broker/cluster/core/lease.ts',
        find: 'state.applied >= state.grantedAt',
        replace: 'true',
      },
    ],
  },
  {
    name: 'lease/renew-during-fence',
    rule: 'broker-leases',
    breaks: 'A lease is renewed while the fence of its broker is being committed.',
    patches: [
      {
        file: 'controller/state/core/brokers/heartbeat.ts',
        find: '&& isActiveIn(pending)',
        replace: '',
      },
    ],
  },
  {
    name: 'lease/skip-check-after-stall',
    rule: 'check-lease-after-stall',
    breaks: 'The lease is not checked after a process stall.',
    patches: [
      {
        file: 'broker/cluster/core/membership.ts',
        find: 'const effects = checkLease(state, nowMs);',
        replace: 'const effects: MembershipEffect[] = [];',
      },
    ],
  },
  {
    name: 'lease/follow-deposed-controller',
    rule: 'ignore-older-partition-epochs',
    breaks: 'A broker follows a controller of an earlier term.',
    patches: [
      {
        file: 'broker/cluster/core/membership.ts',
        find: '&& response.term >= state.term',
        replace: '',
      },
    ],
  },
  {
    name: 'lease/accept-late-registration',
    rule: 'broker-epochs-increase',
    breaks: 'A late registration response changes the broker epoch.',
    patches: [
      {
        file: 'broker/cluster/core/membership.ts',
        find: "if (state.phase !== 'unregistered') return [];",
        replace: '',
      },
    ],
  },
];
