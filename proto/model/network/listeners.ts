/**
 * Named listeners are client ports in addition to `listen`, each for a network from which the
 * brokers have other addresses. A client is given the addresses of the listener that it connected
 * to.
 *
 * Wherever a listener's name is optional, undefined stands for the default listener, `listen`.
 */
import { HighwaterError } from '../errors.ts';
import { type Address, parseHostPort } from './host-port.ts';

export interface NamedAddress extends Address {
  readonly name: string;
}

export type ListenerTransport = 'plaintext' | 'tls' | 'mtls';

export interface NamedListener {
  readonly name: string;
  readonly listen: Address;
  readonly advertised: Address | undefined;
  readonly transport: ListenerTransport;
  /** Whether a client without credentials is admitted, as `User:ANONYMOUS`. */
  readonly allowsAnonymous: boolean;
}

type ListSetting = 'listeners' | 'advertised-listeners' | 'listener-security';
type ReadSetting = (
  name:
    | ListSetting
    | 'listen'
    | 'peer-listen'
    | 'http-listen'
    | 'tls-cert'
    | 'tls-ca'
    | 'tls-client-auth',
) => string;

const maxListeners = 8;
const nameSyntax = '[a-z][a-z0-9-]{0,31}';
const listOf = (entry: string): RegExp => new RegExp(`^$|^${entry}(,${entry})*$`);

export const listenerSyntax = {
  name: new RegExp(`^${nameSyntax}$`),
  addresses: listOf(String.raw`${nameSyntax}@(\[[0-9a-fA-F:]+\]|[\w.-]{1,255}):\d{1,5}`),
  security: listOf(String.raw`${nameSyntax}=(mtls|(plaintext|tls)(\+anonymous)?)`),
};

/** Combines settings that match `listenerSyntax`. Throws INVALID_CONFIG if they contradict each other. */
export function parseListeners(text: ReadSetting): readonly NamedListener[] {
  const bound = parseList(text, 'listeners');
  if (bound.size > maxListeners)
    throw invalid('listeners', `${bound.size} are listed, but the limit is ${maxListeners}`);
  const advertised = parseList(text, 'advertised-listeners', bound);
  const security = parseList(text, 'listener-security', bound);
  const listeners = Array.from(bound, ([name, address]): NamedListener => {
    const [transport = defaultTransport(text), option] = security.get(name)?.split('+') ?? [];
    const required = transport === 'mtls' ? 'tls-ca' : 'tls-cert';
    if (transport !== 'plaintext' && text(required) === '')
      throw invalid('listener-security', `${name}=${transport} requires ${required}`);
    const published = advertised.get(name);
    return {
      name,
      listen: toAddress('listeners', address, 0),
      advertised:
        published === undefined ? undefined : toAddress('advertised-listeners', published, 1),
      transport: transport as ListenerTransport,
      allowsAnonymous: option === 'anonymous',
    };
  });
  checkPortsDiffer(text, listeners);
  return listeners;
}

/** Describes what is wrong with the listeners in a broker's registration, if anything. */
export function validateListeners(listeners: readonly NamedAddress[]): string | undefined {
  if (listeners.length > maxListeners)
    return `a broker can have ${maxListeners} named listeners, not ${listeners.length}`;
  for (const { name, host, port } of listeners) {
    if (!listenerSyntax.name.test(name)) return `a listener name must match ${nameSyntax}`;
    if (host === '' || host.length > 255 || port < 1 || port > 65_535)
      return `listener "${name}" needs a host of 1 to 255 characters and a port from 1 to 65535`;
  }
  return undefined;
}

function parseList(
  text: ReadSetting,
  setting: ListSetting,
  known?: ReadonlyMap<string, string>,
): Map<string, string> {
  const entries = new Map<string, string>();
  for (const entry of text(setting).split(',').filter(Boolean)) {
    const [name = '', value = ''] = entry.split(/[@=]/);
    if (entries.has(name)) throw invalid(setting, `"${name}" is listed twice`);
    if (known?.has(name) === false)
      throw invalid(setting, `there is no listener "${name}"; add it to listeners`);
    entries.set(name, value);
  }
  return entries;
}

function defaultTransport(text: ReadSetting): ListenerTransport {
  if (text('tls-cert') === '') return 'plaintext';
  return text('tls-ca') !== '' && text('tls-client-auth') === 'required' ? 'mtls' : 'tls';
}

function toAddress(setting: ListSetting, value: string, minPort: number): Address {
  const address = parseHostPort(value);
  if (address !== undefined && address.port >= minPort) return address;
  throw invalid(setting, `the port of ${value} must be from ${minPort} to 65535`);
}

/** The port identifies a connection's listener, so it cannot be shared even between hosts. */
function checkPortsDiffer(text: ReadSetting, listeners: readonly NamedListener[]): void {
  const others = ['listen', 'peer-listen', 'http-listen'] as const;
  const owners = new Map<number | undefined, string>(
    others.map((setting) => [parseHostPort(text(setting))?.port, setting]),
  );
  for (const { name, listen } of listeners) {
    const owner = owners.get(listen.port);
    if (owner !== undefined && listen.port !== 0)
      throw invalid(
        'listeners',
        `"${name}" and ${owner} both use port ${listen.port}; give each its own`,
      );
    owners.set(listen.port, `"${name}"`);
  }
}

function invalid(setting: ListSetting, problem: string): HighwaterError {
  return new HighwaterError('INVALID_CONFIG', `${setting}: ${problem}`);
}
