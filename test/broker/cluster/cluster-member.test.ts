import { describe, expect, it } from 'vitest';
import { logFencing } from '../../../broker/cluster/cluster-member.ts';
import { type Logger, silentLogger } from '../../../proto/runtime/logger.ts';

describe('ClusterMember logging', () => {
  it('logs fencing as a warning, except during a controlled shutdown', () => {
    const warned: string[] = [];
    const logger: Logger = { ...silentLogger, warn: (event) => warned.push(event) };
    logFencing(logger, true, true);
    expect(warned).toEqual([]);
    logFencing(logger, true, false);
    expect(warned).toEqual(['broker-fenced']);
  });
});
