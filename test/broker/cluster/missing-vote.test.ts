import { expect, it } from 'vitest';
import { tellMissingVote } from '../../../broker/cluster/missing-vote.ts';
import { nodeId, storageId } from '../../../proto/model/ids.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';

it('a voter that was started as a broker alone says that the quorum lacks its vote', () => {
  const lines: LogLine[] = [];
  const logger = recordingLogger(lines);
  const own = { nodeId: nodeId(2), storageId: storageId(uuid(2)) };
  const voters = [{ ...own, host: 'host-2', port: 9093, isLearner: false }];
  tellMissingVote(voters, { ...own, isController: true }, logger);
  tellMissingVote(voters, { ...own, storageId: storageId(uuid(3)), isController: false }, logger);
  tellMissingVote([], { ...own, isController: false }, logger);
  expect(lines).toEqual([]);
  tellMissingVote(voters, { ...own, isController: false }, logger);
  expect(lines).toEqual([{ event: 'voter-without-role', fields: { nodeId: 2 } }]);
});
