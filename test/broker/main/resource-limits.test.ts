import { describe, expect, it } from 'vitest';
import { shareOpenFiles } from '../../../broker/main/resource-limits.ts';
import { limits } from '../../../proto/model/limits.ts';

const procLimits = (files: number): string =>
  `Max open files            ${files}    ${files}    files\n`;

describe('file descriptor budget', () => {
  it.each([256, 1_024, 4_096, 16_384, 1_048_576])(
    'leaves an eighth of %i file descriptors unused',
    (files) => {
      const { logs, rpc, link, http } = shareOpenFiles(procLimits(files));
      const forLogs = Number(logs.maxLoadedLogs) + Number(logs.maxIdleHandles);
      const forConnections = Number(rpc.maxConnections) + link.maxConnections + http.maxConnections;
      expect(forLogs + forConnections).toBeLessThanOrEqual((files * 7) / 8);
      expect(rpc.maxConnectionsPerAddress).toBeLessThan(Number(rpc.maxConnections));
    },
  );

  it.each([procLimits(16_384), procLimits(65_536), ''])(
    'uses the default connection limits for %j',
    (text) => {
      expect(shareOpenFiles(text).rpc).toEqual({
        maxConnections: limits.maxRpcConnections,
        maxConnectionsPerAddress: limits.maxRpcConnectionsPerAddress,
      });
    },
  );
});
