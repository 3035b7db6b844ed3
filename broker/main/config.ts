/**
 * Where a node's settings come from, weakest first: defaults, highwater.json, HIGHWATER_* variables,
 * flags. All of them are read by the same rows, and whatever is unknown or impossible stops the start.
 */
import { existsSync, readFileSync } from 'node:fs';
import { type CommandContext, UsageError } from '../../client/cli/command.ts';
import { isWildcardAddress } from '../../proto/model/host-port.ts';
import {
  type NodeSettings,
  nodeSettings,
  readNodeSettings,
} from '../../proto/model/node-settings.ts';
import { hostAndPort } from './addresses.ts';

const prefix = 'HIGHWATER_';
/** Variables that belong to the command line's client side or to tests, not to a node. */
const foreign = new Set([
  'HIGHWATER_BROKERS',
  'HIGHWATER_CLIENT_TLS_CA',
  'HIGHWATER_CLIENT_TLS_CERT',
  'HIGHWATER_CLIENT_TLS_KEY',
  'HIGHWATER_CONFIG',
  'HIGHWATER_TOKEN',
  'HIGHWATER_TEST_DISK',
]);
/**
 * What Kubernetes tells every container of a service named `highwater` or `highwater-…`: HIGHWATER_SERVICE_HOST,
 * HIGHWATER_PORT_9092_TCP_ADDR and the like. HIGHWATER_PORT is its word only with an address.
 */
const serviceVariable =
  /_SERVICE_(HOST|PORT(_\w+)?)=|_PORT_\d+_[A-Z]+_(PROTO|PORT|ADDR)=|_PORT(_\d+_[A-Z]+)?=[a-z]+:\/\//;

/** Reads all sources or throws a UsageError that lists everything wrong at once. */
export function readConfiguration(input: CommandContext): NodeSettings {
  const given = new Map<string, string>();
  const file = input.option('config') ?? input.environment['HIGHWATER_CONFIG'];
  if (file !== undefined) overlay(given, fromFile(file));
  else if (existsSync('highwater.json')) overlay(given, fromFile('highwater.json'));
  overlay(given, fromEnvironment(input.environment));
  for (const row of nodeSettings) {
    const value = input.option(row.name);
    if (value !== undefined) given.set(row.name, value);
  }
  const read = readNodeSettings(given);
  const refusals = 'refusals' in read ? read.refusals : untold(read.settings);
  if ('refusals' in read || refusals.length > 0) throw new UsageError(refusals.join('\n'));
  return read.settings;
}

/** Clients and nodes of other machines that are told of every address come to themselves. */
function untold(settings: NodeSettings): readonly string[] {
  if (settings.get('roles') === 'controller') return [];
  return ['listen', 'peer-listen'].flatMap((name) => {
    const [at = '', given = ''] = [settings.get(name), settings.get(`advertised-${name}`)];
    const told = given === '' ? at : given;
    if (!isWildcardAddress(hostAndPort(told).host)) return [];
    return `setting advertised-${name}: give the address where others find this broker, ${told} is none`;
  });
}

function overlay(target: Map<string, string>, source: ReadonlyMap<string, string>): void {
  for (const [name, value] of source) target.set(name, value);
}

function fromFile(path: string): ReadonlyMap<string, string> {
  let parsed: unknown;
  try {
    // Some editors begin with a byte order mark, which nobody would see in the refusal.
    parsed = JSON.parse(readFileSync(path, 'utf8').replace(/^\uFEFF/, ''));
  } catch (caught) {
    const why = caught instanceof Error ? caught.message : String(caught);
    throw new UsageError(`cannot read the configuration ${path}: ${why}`);
  }
  if (typeof parsed !== 'object' || parsed === null || Array.isArray(parsed)) {
    throw new UsageError(`the configuration ${path} must be one JSON object of settings`);
  }
  return new Map(
    Object.entries(parsed).map(([name, value]) => [name, scalarText(path, name, value)]),
  );
}

function scalarText(path: string, name: string, value: unknown): string {
  if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean')
    return String(value);
  throw new UsageError(`setting ${name} in ${path}: expected a text, a number or a boolean`);
}

function fromEnvironment(environment: CommandContext['environment']): ReadonlyMap<string, string> {
  const found = new Map<string, string>();
  for (const [key, value] of Object.entries(environment)) {
    if (value === undefined || !key.startsWith(prefix) || foreign.has(key)) continue;
    if (serviceVariable.test(`${key}=${value}`)) continue;
    found.set(key.slice(prefix.length).toLowerCase().replaceAll('_', '-'), value);
  }
  return found;
}
