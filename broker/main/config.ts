/**
 * Loads a node's config. From lowest to highest precedence: defaults, highwater.json, HIGHWATER_*
 * environment variables, flags. An unknown or invalid setting from any source prevents start-up.
 */

import { existsSync, readFileSync } from 'node:fs';
import { formatHostPort, isWildcardAddress } from '../../proto/model/network/host-port.ts';
import { type NodeConfig, nodeFlags, parseNodeConfig } from '../config/node-settings.ts';
import { tuningVariable } from './v8-tuning.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

export interface ConfigSources {
  option(name: string): string | undefined;
  readonly environment: Environment;
}

/** The settings are invalid, so a restart with the same ones would fail again. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
}

const prefix = 'HIGHWATER_';
/** Variables that configure the CLI and are not node settings. */
const cliVariables = new Set([
  'HIGHWATER_BROKERS',
  'HIGHWATER_CLIENT_TLS_CA',
  'HIGHWATER_CLIENT_TLS_CERT',
  'HIGHWATER_CLIENT_TLS_KEY',
  'HIGHWATER_CONFIG',
  'HIGHWATER_PASSWORD',
  'HIGHWATER_PROFILE',
  'HIGHWATER_TOKEN',
  'HIGHWATER_USER',
  tuningVariable,
]);
/**
 * Matches the variables that Kubernetes injects for a service named `highwater` or `highwater-*`,
 * such as HIGHWATER_SERVICE_HOST and HIGHWATER_PORT_9092_TCP_ADDR. HIGHWATER_PORT matches only if
 * its value is a URL.
 */
const serviceVariable =
  /_SERVICE_(HOST|PORT(_\w+)?)=|_PORT_\d+_[A-Z]+_(PROTO|PORT|ADDR)=|_PORT(_\d+_[A-Z]+)?=[a-z]+:\/\//;

/** Throws a ConfigError that lists all invalid settings. */
export function loadConfig(sources: ConfigSources): NodeConfig {
  return parseSettings(loadSettings(sources));
}

/** Collects the settings that were given explicitly, without validating them. */
export function loadSettings(sources: ConfigSources): ReadonlyMap<string, string> {
  const values = new Map<string, string>();
  const file = sources.option('config') ?? sources.environment['HIGHWATER_CONFIG'];
  if (file !== undefined) overlay(values, fromFile(file));
  else if (existsSync('highwater.json')) overlay(values, fromFile('highwater.json'));
  overlay(values, fromEnvironment(sources.environment));
  for (const setting of nodeFlags) {
    const value = sources.option(setting.name);
    if (value !== undefined) values.set(setting.name, value);
  }
  return values;
}

/** Applies the defaults. Throws a ConfigError that lists all invalid settings. */
export function parseSettings(values: ReadonlyMap<string, string>): NodeConfig {
  const parsed = parseNodeConfig(values);
  const errors = 'errors' in parsed ? parsed.errors : checkAdvertisedAddresses(parsed.config);
  if ('errors' in parsed || errors.length > 0) throw new ConfigError(errors.join('\n'));
  return parsed.config;
}

/** A remote client or node that is given a wildcard address would connect to its own machine. */
function checkAdvertisedAddresses(config: NodeConfig): readonly string[] {
  if (!config.roles.includes('broker')) return [];
  const advertised = {
    'advertised-listen': config.advertisedListen ?? config.listen,
    'advertised-peer-listen': config.advertisedPeerListen ?? config.peerListen,
    ...Object.fromEntries(
      config.listeners.map((listener) => [
        `advertised-listeners (${listener.name})`,
        listener.advertised ?? listener.listen,
      ]),
    ),
  };
  return Object.entries(advertised)
    .filter(([, { host }]) => isWildcardAddress(host))
    .map(
      ([name, address]) =>
        `${name}: cannot advertise the wildcard address ${formatHostPort(address)}; set an address at which this broker can be reached`,
    );
}

function overlay(target: Map<string, string>, source: ReadonlyMap<string, string>): void {
  for (const [name, value] of source) target.set(name, value);
}

function fromFile(path: string): ReadonlyMap<string, string> {
  let parsed: unknown;
  try {
    // Strip the byte order mark that some editors write. It would be invisible in the error.
    parsed = JSON.parse(readFileSync(path, 'utf8').replace(/^\uFEFF/, ''));
  } catch (caught) {
    const reason = caught instanceof Error ? caught.message : String(caught);
    // V8 quotes the text around a syntax error, which may be the super-user's password.
    const quotesFile = caught instanceof SyntaxError && reason.includes('"');
    throw new ConfigError(
      `cannot read the configuration ${path}: ${quotesFile ? 'it is not valid JSON; check that text values are in double quotes' : reason}`,
    );
  }
  if (typeof parsed !== 'object' || parsed === null || Array.isArray(parsed)) {
    throw new ConfigError(`the configuration ${path} must be a JSON object of settings`);
  }
  return new Map(
    Object.entries(parsed).map(([name, value]) => [name, scalarText(path, name, value)]),
  );
}

function scalarText(path: string, name: string, value: unknown): string {
  if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean')
    return String(value);
  throw new ConfigError(
    `invalid setting ${name} in ${path}: expected a string, a number or a boolean`,
  );
}

function fromEnvironment(environment: Environment): ReadonlyMap<string, string> {
  const tuning = environment[tuningVariable] || 'on';
  if (tuning !== 'on' && tuning !== 'off')
    throw new ConfigError(`invalid value "${tuning}" for ${tuningVariable}; expected on or off`);
  const found = new Map<string, string>();
  for (const [key, value] of Object.entries(environment)) {
    if (value === undefined || !key.startsWith(prefix) || cliVariables.has(key)) continue;
    if (serviceVariable.test(`${key}=${value}`)) continue;
    found.set(key.slice(prefix.length).toLowerCase().replaceAll('_', '-'), value);
  }
  return found;
}
