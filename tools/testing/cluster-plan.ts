/** Checks the options of `startCluster` before anything starts, and fills in their defaults. */

import { createNodeConfig } from '../../broker/config/node-settings.ts';
import {
  formatValue,
  invalidRequest,
  validateChoice,
  validateCount,
  validateOptions,
} from '../../client/validation.ts';
import { parseQuantity } from '../../proto/model/settings/units.ts';
import { rejectFakeTimers } from '../../proto/runtime/node/fake-timers.ts';
import { nodeRandom } from '../../proto/runtime/node/node-random.ts';
import { rejectOldNode } from '../../proto/runtime/node/node-version.ts';
import { checkFlag, checkOptions } from './arguments.ts';
import type { ClusterOptions } from './cluster.ts';
import { type Contents, planContents } from './helpers/contents.ts';
import type { NetworkDescription } from './network.ts';

export interface ClusterPlan {
  readonly nodes: number | undefined;
  readonly port: number | undefined;
  readonly diskBytes: number;
  readonly network: NetworkDescription | undefined;
  readonly settings: Readonly<Record<string, string>>;
  readonly contents: Contents;
  readonly failsFirstLookup: boolean;
  readonly acceptsUnsignedTokens: boolean;
  readonly isLongLived: boolean;
}

const optionNames = [
  'nodes',
  'topics',
  'topicDefaults',
  'autoCreateTopics',
  'users',
  'unsignedTokens',
  'acls',
  'port',
  'settings',
  'network',
  'diskBytes',
  'longLived',
] as const satisfies (keyof ClusterOptions)[];

const MiB = 1024 * 1024;
const maxNodes = 25;

/** `ownOptions` names those that the caller handles itself. */
export function planCluster<Options extends ClusterOptions>(
  options: Options,
  ownOptions: readonly (keyof Options & string)[] = [],
): ClusterPlan {
  rejectOldNode();
  rejectFakeTimers();
  checkOptions(options, [...optionNames, ...ownOptions], 'startCluster');
  const { nodes, port, autoCreateTopics = 'like-kafka', unsignedTokens = false } = options;
  validateChoice(autoCreateTopics, ['like-kafka', 'at-once', 'off'], 'autoCreateTopics');
  const hasLogins = checkFlag(unsignedTokens, 'unsignedTokens') || options.users !== undefined;
  const settings = {
    'group-initial-delay-ms': '0',
    'group-heartbeat-ms': '100',
    'auto-create-topics': autoCreateTopics === 'off' ? 'off' : 'on',
    // A super-user turns authentication on. Nothing signs in as this one.
    ...(hasLogins && {
      'super-user': 'highwater-testing',
      'super-user-password': nodeRandom.uuid(),
    }),
    ...asText(options.settings ?? {}),
  };
  if (!createNodeConfig(settings).requiresAuthentication && options.acls !== undefined)
    throw invalidRequest(
      'acls apply only to clients that sign in; also set users or unsignedTokens',
    );
  return {
    nodes: nodes === undefined ? undefined : checkRange(nodes, maxNodes, 'nodes'),
    port: port === undefined ? undefined : checkRange(port, 65_535, 'port'),
    diskBytes: parseDiskBytes(options.diskBytes ?? 512 * MiB),
    network: options.network,
    settings,
    contents: planContents(options, hasLogins),
    failsFirstLookup: autoCreateTopics === 'like-kafka',
    acceptsUnsignedTokens: unsignedTokens,
    isLongLived: checkFlag(options.longLived ?? false, 'longLived'),
  };
}

function asText(settings: object): Record<string, string> {
  const given = Object.entries(validateOptions(settings, 'settings'));
  return Object.fromEntries(
    given.filter(([, value]) => value !== undefined).map(([name, value]) => [name, String(value)]),
  );
}

function checkRange(value: number, max: number, label: string): number {
  if (value > max) throw invalidRequest(`${label} ${value}: expected at most ${max}`);
  return validateCount(value, 1, label);
}

function parseDiskBytes(size: number | string): number {
  const bytes = typeof size === 'string' ? parseQuantity(size, 'bytes') : size;
  if (bytes !== undefined && Number.isSafeInteger(bytes) && bytes >= 32 * MiB) return bytes;
  throw invalidRequest(
    `diskBytes ${formatValue(size)}: expected a size from 32MiB, such as '1GiB'`,
  );
}
