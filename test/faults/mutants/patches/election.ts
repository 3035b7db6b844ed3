/** Mutants of partition leader elections: which reports are required, and which one wins. */
import { type Mutant, withoutAssertions } from '../patch.ts';

export const electionMutants: readonly Mutant[] = [
  {
    name: 'election/skip-isr-reports',
    rule: 'elections-compare-logs',
    breaks: 'An election is decided without a report from the ISR or ELR.',
    patches: [
      {
        file: 'controller/state/core/elections/election.ts',
        find: '!coversAcksAll(election, reported)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'election/skip-semi-sync-reports',
    rule: 'elections-compare-logs',
    breaks: 'An election is decided without enough reports from the semi-sync set.',
    patches: [
      {
        file: 'controller/state/core/elections/election.ts',
        find: '!coversSemiSync(election, reported)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'election/trust-unconfirmed-elr',
    rule: 'replica-eligibility',
    breaks: 'A single unconfirmed ELR member decides an election.',
    patches: [
      {
        file: 'controller/state/core/elections/election.ts',
        find: 'confirmedAmong(election, present).length > 0',
        replace: 'true',
      },
    ],
  },
  {
    name: 'election/trust-unconfirmed-semi-sync',
    rule: 'replica-eligibility',
    breaks: 'An unconfirmed semi-sync member is assumed to hold its records.',
    patches: [
      {
        file: 'controller/state/core/elections/election.ts',
        find: 'confirmedAmong(election, responders)',
        replace: 'responders',
      },
    ],
  },
  {
    name: 'election/elect-longest-log',
    rule: 'elections-compare-logs',
    breaks: 'The longest log wins, whatever its verified epoch.',
    patches: [
      {
        file: 'controller/state/core/elections/election.ts',
        find: 'a.verifiedEpoch - b.verifiedEpoch',
        replace: '0',
      },
    ],
  },
  {
    name: 'election/elect-any-isr-member',
    rule: 'elections-compare-logs',
    breaks: 'The first ISR member wins, even if another replica has more records.',
    patches: [
      withoutAssertions('controller/state/core/elections/election.ts'),
      {
        file: 'controller/state/core/elections/election.ts',
        find: 'if (best === undefined || compareReports(report, best) > 0)',
        replace: 'if (election.isr.includes(node)) return report; $&',
      },
    ],
  },
];
