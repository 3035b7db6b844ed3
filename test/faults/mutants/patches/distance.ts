/** Mutants of the timeouts that follow the measured round trip. */
import type { Mutant } from '../patch.ts';

const sessions = 'controller/state/core/brokers/sessions.ts';

export const distanceMutants: readonly Mutant[] = [
  {
    name: 'distance/fixed-reconnect-grace',
    rule: 'failure-detection',
    breaks: 'A distant broker gets no more time to reconnect than a near one.',
    patches: [
      {
        file: sessions,
        find: 'reconnectGraceMs + reconnectMs(roundTripMs)',
        replace: 'reconnectGraceMs',
      },
    ],
  },
  {
    name: 'distance/one-attempt-to-reconnect',
    rule: 'failure-detection',
    breaks: 'A broker whose reconnection is reset too gets no time for another.',
    patches: [{ file: sessions, find: 'clockMs + reconnectMs(roundTripMs)', replace: '0' }],
  },
  {
    name: 'distance/wait-despite-refusal',
    rule: 'failure-detection',
    breaks: 'A broker that refuses connections gets time to reconnect.',
    patches: [{ file: sessions, find: 'contact.isRefused = true', replace: 'void 0' }],
  },
  {
    name: 'distance/wait-out-session-after-close',
    rule: 'failure-detection',
    breaks: 'A dead broker behind a proxy keeps its whole session.',
    patches: [{ file: sessions, find: 'sessions.reconnectGraceMs +', replace: 'Infinity +' }],
  },
  {
    name: 'distance/step-down-during-reconnect',
    rule: 'step-down-without-majority',
    breaks: 'The quorum leader steps down while its connections are being replaced.',
    patches: [
      { file: 'controller/raft/core/leader.ts', find: '+ reconnectSlackMs(ctx)', replace: '' },
    ],
  },
  {
    name: 'distance/campaign-during-reconnect',
    rule: 'step-down-without-majority',
    breaks: 'A voter campaigns while its connection to the leader is being replaced.',
    patches: [
      {
        file: 'controller/raft/core/step-context.ts',
        find: '+ reconnectSlackMs(ctx)',
        replace: '',
      },
    ],
  },
  {
    name: 'distance/elect-nearest-replica',
    rule: 'elections-compare-logs',
    breaks: 'An election does not wait for the report of a distant replica.',
    patches: [
      {
        file: 'controller/state/core/elections/election-tracker.ts',
        find: '+ travelMs(elections, live, reports)',
        replace: '',
      },
    ],
  },
  {
    name: 'distance/fixed-member-grace',
    rule: 'consumer-groups',
    breaks: 'A distant consumer gets no more time to reconnect than a near one.',
    patches: [
      {
        file: 'broker/coordinator/group/core/sessions.ts',
        find: '+ reconnectMs(session.roundTripMs ?? 0)',
        replace: '',
      },
    ],
  },
  {
    name: 'distance/heartbeats-behind-records',
    rule: 'failure-detection',
    breaks: 'Heartbeats and Raft share a connection with replication.',
    patches: [
      {
        file: 'proto/link/link-endpoint.ts',
        find: "? 'records' : 'control'",
        replace: "? 'control' : 'control'",
      },
    ],
  },
];
