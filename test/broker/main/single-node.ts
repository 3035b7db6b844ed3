import { createNodeConfig, type NodeConfig } from '../../../broker/config/node-settings.ts';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import { startConsole } from '../../../tools/console/server/start-console.ts';

/** Starts a single-node cluster on free loopback ports, the way `highwater server` would. */
export function startSingleNode(
  data: string,
  settings: Readonly<Record<string, string>> = {},
  host = '127.0.0.1',
): Promise<RunningNode> {
  const config = singleNodeConfig(data, settings, host);
  return startNode(config, createNodeRuntime(config), new AbortController().signal, startConsole);
}

export function singleNodeConfig(
  data: string,
  settings: Readonly<Record<string, string>> = {},
  host = '127.0.0.1',
): NodeConfig {
  return createNodeConfig({
    data,
    quorum: `1@${host}:1`,
    listen: `${host}:0`,
    'peer-listen': `${host}:0`,
    'http-listen': `${host}:0`,
    'disk-reserve-bytes': '0',
    'log-level': 'silent',
    ...settings,
  });
}
