import { expect, it } from 'vitest';
import type { RaftEvent } from '../../../controller/raft/core/effects.ts';
import { QuorumEventLog } from '../../../controller/raft/event-log.ts';
import { logIndex, term } from '../../../proto/model/offset.ts';
import { type Logger, silentLogger } from '../../../proto/runtime/logger.ts';
import { voterOf } from '../../scenario/raft/core-cluster.ts';

it('of campaigns in a row the first is told, and the next one once there was a leader', () => {
  const told: string[] = [];
  const logger: Logger = { ...silentLogger, info: (event) => told.push(event) };
  const log = new QuorumEventLog(logger);
  const asks: RaftEvent = {
    event: 'quorum-campaign',
    term: term(2),
    isPreVote: true,
    reason: 'no-leader',
  };
  for (let time = 0; time < 5; time++) log.tell(asks);
  expect(told).toEqual(['quorum-campaign']);
  log.tell({ ...asks, isPreVote: false, reason: 'pre-vote-won' });
  log.tell({ event: 'quorum-follows', term: term(3), leader: voterOf(2).id });
  log.tell(asks);
  expect(told.slice(1)).toEqual(['quorum-campaign', 'quorum-follows', 'quorum-campaign']);
});

it('says what happened, not that the quorum changed where it did not', () => {
  const told: string[] = [];
  const logger: Logger = { ...silentLogger, info: (_event, message) => told.push(message) };
  const log = new QuorumEventLog(logger);
  log.tell({ event: 'quorum-campaign', term: term(2), isPreVote: true, reason: 'no-leader' });
  const reason = 'its checksum is wrong';
  log.tell({ event: 'quorum-snapshot-refused', index: logIndex(7), reason });
  expect(told).toEqual([
    'Asks the voters for the lead.',
    'A snapshot of the metadata could not be taken over.',
  ]);
});
