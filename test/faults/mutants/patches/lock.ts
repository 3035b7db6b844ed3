/** Mutants of lock grants and guarded writes. */
import type { Mutant } from '../patch.ts';

const table = 'broker/coordinator/lock/core/lock-table.ts';
const floors = 'broker/api/lock/core/token-floors.ts';
const api = 'broker/api/lock/lock-api.ts';

export const lockMutants: readonly Mutant[] = [
  {
    name: 'lock/reuse-token',
    rule: 'lock-grants-are-linearizable',
    breaks: 'A coordinator does not record the tokens that it grants.',
    patches: [
      { file: table, find: "{ kind: 'counter', lastToken: token }", replace: "{ kind: 'no-op' }" },
    ],
  },
  {
    name: 'lock/forget-leases-in-failover',
    rule: 'lock-grants-are-linearizable',
    breaks: 'A new coordinator passes on a lock whose holder still has a lease.',
    patches: [{ file: table, find: 'nowMs + brokerLeaseMs + claim.ttlMs', replace: 'nowMs' }],
  },
  {
    name: 'lock/accept-lower-token',
    rule: 'lock-tokens-never-fall',
    breaks: 'A leader accepts a token below one that it has admitted.',
    patches: [
      {
        file: floors,
        find: "token === this.#admitted ? 'admitted' : 'stale'",
        replace: "'admitted'",
      },
    ],
  },
  {
    name: 'lock/trust-first-token',
    rule: 'lock-tokens-never-fall',
    breaks: 'A new leader admits the first token that it sees, even if it is no longer current.',
    patches: [
      {
        file: 'broker/coordinator/lock/lock-coordinator.ts',
        find: 'if (!isCurrent) throw lockLost(guard);',
        replace: '',
      },
    ],
  },
  {
    name: 'lock/fence-without-admitting',
    rule: 'fence-stops-older-tokens',
    breaks: 'A fence returns the end of the log but leaves older tokens admitted.',
    patches: [{ file: api, find: 'await guards.admit(found.replica, guard);', replace: '' }],
  },
  {
    name: 'lock/fence-ignores-uncommitted-writes',
    rule: 'fence-stops-older-tokens',
    breaks: 'A fence returns before the appended writes of earlier holders are committed.',
    patches: [{ file: api, find: "'linearizable'", replace: "'leader'" }],
  },
];
