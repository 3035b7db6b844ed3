/**
 * Derives each shard's ID, directory, ports and resources from the settings of its machine.
 *
 * Shard 0 is the node that those settings describe, and the others are additional brokers. A shard's
 * identity does not depend on the shard count, so shards can be added to any node without moving data.
 */
import { hostname } from 'node:os';
import { join } from 'node:path';
import { formatHostPort } from '../../../proto/model/network/host-port.ts';
import { type NodeConfig, parseNodeConfig } from '../../config/node-settings.ts';
import { readIdentity } from '../../storage/data-directory.ts';
import type { FileSystem } from '../../storage/disk/file-system.ts';
import { ConfigError, parseSettings } from '../config.ts';

type Settings = ReadonlyMap<string, string>;

export interface ShardPlan {
  readonly settings: Settings;
  readonly config: NodeConfig;
}

/** Leaves room for all the listeners of a node, whose ports are usually adjacent. */
export const portsPerShard = 10;
const idsPerNode = 1_000;
const boundSettings = ['listen', 'listeners', 'peer-listen'];
const advertisedSettings = boundSettings.map((name) => `advertised-${name}`);

/** Throws a ConfigError if the settings cannot be divided among the shards. */
export function planShards(settings: Settings): ShardPlan[] {
  const config = parseSettings(settings);
  if (!config.roles.includes('broker'))
    throw new ConfigError('shards requires the broker role; remove it from a controller-only node');
  const plans = Array.from({ length: config.shards }, (_, index) => {
    const derived = shardSettings(settings, config, index);
    const parsed = parseNodeConfig(derived);
    if ('config' in parsed) return { settings: derived, config: parsed.config };
    throw new ConfigError(
      `cannot run ${config.shards} shards, because shard ${index} would get invalid settings: ${parsed.errors.join('; ')}`,
    );
  });
  rejectPortConflicts(config, plans);
  return plans;
}

function shardSettings(given: Settings, config: NodeConfig, index: number): Settings {
  const { shards, machineName = hostname() } = config;
  const settings = new Map(given).set('machine', machineName);
  for (const { name, value } of config.described) {
    if (boundSettings.includes(name) || advertisedSettings.includes(name))
      settings.set(name, shiftPorts(value, index));
    // The supervisor takes the configured port.
    if (name === 'http-listen') settings.set(name, shiftPorts(value, index + 1));
  }
  // A lone node ignores its own address in the default quorum, but its other shards must dial it.
  if (!given.has('quorum') && config.quorum[0]?.nodeId === config.nodeId) {
    const address = formatHostPort(config.advertisedPeerListen ?? config.peerListen);
    settings.set('quorum', `${config.nodeId}@${address}`);
  }
  // The default suits one process, whereas an explicit value is the budget of the machine.
  if (given.has('memory-bytes'))
    settings.set('memory-bytes', String(Math.floor(config.memoryBytes / shards)));
  // The shards see the same free space, and may all need their reserve at once.
  settings.set('disk-reserve-bytes', String(config.diskReserveBytes * shards));
  if (index === 0) return settings;
  return settings
    .set('node-id', String(config.nodeId * idsPerNode + index))
    .set('roles', 'broker')
    .set('data', join(config.dataDirectory, 'shards', String(index)));
}

/** Shifts every port in a list of addresses, except port 0, which picks a free one. */
function shiftPorts(addresses: string, steps: number): string {
  return addresses.replaceAll(/(?<=:)\d+(?=,|$)/g, (port) =>
    Number(port) === 0 ? port : String(Number(port) + steps * portsPerShard),
  );
}

function rejectPortConflicts({ httpListen }: NodeConfig, plans: readonly ShardPlan[]): void {
  const owners = new Map([[formatHostPort(httpListen), 'http-listen of the supervisor']]);
  for (const [index, { settings }] of plans.entries()) {
    for (const name of [...boundSettings, 'http-listen']) {
      for (const address of settings.get(name)?.match(/[^,@]+:[1-9]\d*(?=,|$)/g) ?? []) {
        const owner = `${name} of shard ${index}`;
        if (owners.has(address))
          throw new ConfigError(
            `${owner} and ${owners.get(address)} would both be ${address}. Each shard adds ${portsPerShard} to every port, so choose ports with different last digits.`,
          );
        owners.set(address, owner);
      }
    }
  }
}

/** Throws a ConfigError if the data directory holds shards that this configuration would not run. */
export async function rejectOrphanedShards(
  fs: FileSystem,
  { dataDirectory, shards }: NodeConfig,
): Promise<void> {
  const parent = join(dataDirectory, 'shards');
  if ((await fs.stat(parent)) === undefined) return;
  const orphans = [];
  for (const name of await fs.list(parent)) {
    const index = Number(name);
    const path = join(parent, name);
    const identity = index >= shards ? await readIdentity(fs, path) : undefined;
    if (identity !== undefined) orphans.push({ index, path, node: identity.nodeId });
  }
  if (orphans.length === 0) return;
  const needed = Math.max(...orphans.map(({ index }) => index)) + 1;
  throw new ConfigError(
    [
      `${dataDirectory} holds the data of ${needed} shards, but shards is ${shards}. To run fewer:`,
      `1. Start with --shards ${needed}.`,
      `2. Run ${orphans.map(({ node }) => `"highwater cluster remove ${node}"`).join(', ')}.`,
      `3. Stop the server and delete ${orphans.map(({ path }) => path).join(', ')}.`,
    ].join('\n'),
  );
}
