import { describe, expect, it } from 'vitest';
import type { RaftEvent } from '../../../controller/raft/core/effects.ts';
import { QuorumEventLog } from '../../../controller/raft/event-log.ts';
import { logIndex, term } from '../../../proto/model/offset.ts';
import { type Logger, silentLogger } from '../../../proto/runtime/logger.ts';
import { voterOf } from './scenarios/core-cluster.ts';

describe('QuorumEventLog', () => {
  it('logs repeated campaigns only once until a leader is known', () => {
    const logged: string[] = [];
    const logger: Logger = { ...silentLogger, info: (event) => logged.push(event) };
    const eventLog = new QuorumEventLog(logger);
    const preVote: RaftEvent = {
      event: 'quorum-campaign',
      term: term(2),
      isPreVote: true,
      reason: 'no-leader',
    };
    for (let time = 0; time < 5; time++) eventLog.log(preVote);
    expect(logged).toEqual(['quorum-campaign']);
    eventLog.log({ ...preVote, isPreVote: false, reason: 'pre-vote-won' });
    eventLog.log({ event: 'quorum-following', term: term(3), leader: voterOf(2).id });
    eventLog.log(preVote);
    expect(logged.slice(1)).toEqual(['quorum-campaign', 'quorum-following', 'quorum-campaign']);
  });

  it('logs a specific message for each kind of event', () => {
    const logged: string[] = [];
    const logger: Logger = { ...silentLogger, info: (_event, message) => logged.push(message) };
    const eventLog = new QuorumEventLog(logger);
    eventLog.log({ event: 'quorum-campaign', term: term(2), isPreVote: true, reason: 'no-leader' });
    const reason = 'checksum mismatch';
    eventLog.log({ event: 'quorum-snapshot-rejected', index: logIndex(7), reason });
    expect(logged).toEqual([
      'Starting an election for quorum leader.',
      'Rejected a metadata snapshot from the quorum leader.',
    ]);
  });
});
