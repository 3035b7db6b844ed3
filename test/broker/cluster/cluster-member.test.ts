import { describe, expect, it } from 'vitest';
import { logFencing, warnIfVoteMissing } from '../../../broker/cluster/cluster-member.ts';
import { nodeId, storageId } from '../../../proto/model/ids.ts';
import { type Logger, silentLogger } from '../../../proto/runtime/logger.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';

describe('ClusterMember logging', () => {
  it('warns when a voter was started without the controller role', () => {
    const lines: LogLine[] = [];
    const logger = recordingLogger(lines);
    const own = { nodeId: nodeId(2), storageId: storageId(uuid(2)) };
    const voters = [{ ...own, host: 'host-2', port: 9093, isLearner: false }];
    warnIfVoteMissing(voters, { ...own, isController: true }, logger);
    warnIfVoteMissing(
      voters,
      { ...own, storageId: storageId(uuid(3)), isController: false },
      logger,
    );
    warnIfVoteMissing([], { ...own, isController: false }, logger);
    expect(lines).toEqual([]);
    warnIfVoteMissing(voters, { ...own, isController: false }, logger);
    expect(lines).toEqual([{ event: 'voter-without-role', fields: { nodeId: 2 } }]);
  });

  it('logs fencing as a warning, except during a controlled shutdown', () => {
    const warned: string[] = [];
    const logger: Logger = { ...silentLogger, warn: (event) => warned.push(event) };
    logFencing(logger, true, true);
    expect(warned).toEqual([]);
    logFencing(logger, true, false);
    expect(warned).toEqual(['broker-fenced']);
  });
});
