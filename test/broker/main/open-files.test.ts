/** The shares of a process's limit of open files. */
import { expect, it } from 'vitest';
import { shareOpenFiles } from '../../../broker/main/resource-limits.ts';
import { limits } from '../../../proto/model/limits.ts';

const told = (files: number): string => `Max open files            ${files}    ${files}    files\n`;

it.each([256, 1_024, 4_096, 16_384, 1_048_576])('leave an eighth of %i files free', (files) => {
  const { logs, rpc, link, http } = shareOpenFiles(told(files));
  const ofLogs = Number(logs.maxLoadedLogs) + Number(logs.maxIdleHandles);
  const ofConnections = Number(rpc.maxConnections) + link.maxConnections + http.maxConnections;
  expect(ofLogs + ofConnections).toBeLessThanOrEqual((files * 7) / 8);
  expect(rpc.maxConnectionsPerAddress).toBeLessThan(Number(rpc.maxConnections));
});

it.each([told(16_384), told(65_536), ''])('are the defaults for connections with %j', (text) => {
  expect(shareOpenFiles(text).rpc).toEqual({
    maxConnections: limits.maxRpcConnections,
    maxConnectionsPerAddress: limits.maxRpcConnectionsPerAddress,
  });
});
