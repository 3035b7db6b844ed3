/** Presents a node's log level as Kafka's BROKER_LOGGER resource, whose only logger is `root`. */
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import type { LogLevel } from '../../../../proto/runtime/logger.ts';
import { quoteName } from '../../../api/hosted-partitions.ts';
import type { SettingChanges } from '../../../cluster/controller-gateway.ts';
import type { ConfigEntry } from './config-entries.ts';
import { invalidRequest } from './items.ts';

/** Log4j's levels. The first that maps to one of ours is its name in descriptions. */
const levels = new Map<string, LogLevel>([
  ['DEBUG', 'debug'],
  ['INFO', 'info'],
  ['WARN', 'warn'],
  ['ERROR', 'error'],
  ['OFF', 'silent'],
  ['TRACE', 'debug'],
  ['FATAL', 'error'],
]);
const dynamicLoggerSource = 6;

export function requireBroker(node: NodeId | undefined): NodeId {
  if (node === undefined)
    throw invalidRequest('the name of a broker logger resource must be a node ID');
  return node;
}

export function loggerEntries(level: string): ConfigEntry[] {
  const [value = level] = [...levels].find(([, ours]) => ours === level) ?? [];
  return [
    {
      name: 'root',
      value,
      readOnly: false,
      configSource: dynamicLoggerSource,
      isSensitive: false,
      synonyms: [],
    },
  ];
}

export function decodeLoggerChanges({
  set,
  reset,
  resetOthers,
  lists,
  validateOnly,
}: SettingChanges) {
  const unknown = [...set.keys(), ...reset].find((name) => name !== 'root');
  if (unknown !== undefined)
    throw new HighwaterError(
      'INVALID_CONFIG',
      `logger ${quoteName(unknown)} does not exist; the only one is "root"`,
    );
  if (resetOthers === true || lists !== undefined || reset.length > 0)
    throw invalidRequest(
      'the root logger can only be changed with the SET operation of IncrementalAlterConfigs',
    );
  const name = set.get('root');
  // A request without changes is still authorized.
  if (name === undefined) return { level: 'reset', validateOnly: true };
  const level = levels.get(name);
  if (level !== undefined) return { level, validateOnly };
  throw new HighwaterError(
    'INVALID_CONFIG',
    `invalid log level ${quoteName(name)}; expected one of ${[...levels.keys()].join(', ')}`,
  );
}
