/** The options by which a verb reaches a cluster, and the client that they make. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { limits } from '../../proto/model/limits.ts';
import type { ClientTls } from '../../proto/rpc/grpc/connector.ts';
import { type Client, openClient } from '../client.ts';
import { connect } from '../connect.ts';
import { isHostPort } from '../validation.ts';
import { type CommandContext, type CommandOption, clockOf, UsageError } from './command.ts';
import { outageNotes } from './outage-notes.ts';

/** Options of every verb that speaks to a cluster. */
export const clusterOptions: readonly CommandOption[] = [
  {
    name: 'brokers',
    value: 'HOST:PORT,…',
    description: 'Some brokers of the cluster (default $HIGHWATER_BROKERS or 127.0.0.1:9092).',
  },
  {
    name: 'token',
    value: 'TOKEN',
    description: 'Bearer token. Prefer $HIGHWATER_TOKEN: an option shows in the process list.',
  },
  {
    name: 'timeout',
    value: 'MS',
    description: 'How long to look for a broker that answers.',
    default: '5000',
  },
  {
    name: 'tls-ca',
    value: 'FILE',
    description: 'Authority (PEM) of the brokers; turns TLS on (default $HIGHWATER_CLIENT_TLS_CA).',
  },
  {
    name: 'tls-cert',
    value: 'FILE',
    description:
      'Own certificate (PEM), where brokers ask for one (default $HIGHWATER_CLIENT_TLS_CERT).',
  },
  {
    name: 'tls-key',
    value: 'FILE',
    description: 'Key (PEM) of the own certificate (default $HIGHWATER_CLIENT_TLS_KEY).',
  },
];

/** Opens a client, runs, and closes it whatever happens. */
export async function withClient<Result>(
  input: CommandContext,
  run: (client: Client) => Promise<Result>,
): Promise<Result> {
  const { environment } = input;
  const list = input.option('brokers') ?? environment['HIGHWATER_BROKERS'] ?? '127.0.0.1:9092';
  const brokers = list
    .split(',')
    .map((address) => address.trim())
    .filter((address) => address !== '');
  const wrong = brokers.find((address) => !isHostPort(address));
  if (wrong !== undefined || brokers.length === 0)
    throw new UsageError(`--brokers ${JSON.stringify(wrong ?? list)}: expected host:port`);
  const token = input.option('token') ?? environment['HIGHWATER_TOKEN'];
  const tls = tlsOf(input);
  const options = {
    brokers,
    signal: input.signal,
    clientId: 'highwater-cli',
    connectTimeoutMs: integerOption(input, 'timeout', 1) ?? 5_000,
    ...(token === undefined ? {} : { token }),
  };
  const client = await (input.machine === undefined
    ? connect({ ...options, ...(tls === undefined ? {} : { tls }) })
    : openClient(input.machine, options));
  const clock = clockOf(input);
  const doubt = clock.after(doubtMs, () => void noteLostQuorum(client, input));
  try {
    using _notes = outageNotes(input, client);
    return await run(client);
  } finally {
    doubt.cancel();
    await client.close();
  }
}

/** Longer than it takes to replace a controller that has died. */
const doubtMs = 4_000;

/** Calls are tried again for half a minute: whoever is on call should not look at nothing for that long. */
async function noteLostQuorum(
  { admin }: Client,
  { output, signal }: CommandContext,
): Promise<void> {
  // What keeps this from being answered is for the verb's own calls to tell.
  const cluster = await admin.describeCluster({ signal }).catch(() => undefined);
  if (cluster !== undefined && cluster.controller === undefined)
    output.note(
      'No controller is active: what needs one, or a new leader, waits for a majority of the voters.',
    );
}

/** A whole number from `min`, or a mistake of the user. */
export function integerOption(
  input: CommandContext,
  name: string,
  min: number,
): number | undefined {
  const text = input.option(name);
  return text === undefined ? undefined : parseInteger(text, `--${name}`, min);
}

/** The same for any word that the user typed. */
export function parseInteger(text: string, what: string, min: number): number {
  const value = Number(text);
  if (!/^\d{1,16}$/.test(text) || !Number.isSafeInteger(value) || value < min)
    throw new UsageError(`${what} ${JSON.stringify(text)}: expected a whole number from ${min}`);
  return value;
}

/** A node's id. Of a larger number a request would carry the last 32 bits, which may be those of a node. */
export function parseNodeId(text: string, what: string): number {
  return parseBoundedInteger(text, what, limits.maxNodeId);
}

/** A whole number from 1 to `max`. */
export function parseBoundedInteger(text: string, what: string, max: number): number {
  const value = parseInteger(text, what, 1);
  if (value <= max) return value;
  throw new UsageError(`${what} "${text}": expected a whole number from 1 to ${max}`);
}

/** One of several words. */
export function choiceOption<Choice extends string>(
  input: CommandContext,
  name: string,
  choices: readonly Choice[],
): Choice | undefined {
  const text = input.option(name);
  if (text === undefined) return undefined;
  const found = choices.find((choice) => choice === text);
  if (found === undefined)
    throw new UsageError(
      `--${name} ${JSON.stringify(text)}: expected one of ${choices.join(', ')}`,
    );
  return found;
}

/** NAME=VALUE words, a name perhaps more than once; `what` names the option in a mistake. */
export function parsePairs(words: readonly string[], what: string): [string, string][] {
  return words.map((word) => {
    const at = word.indexOf('=');
    if (at < 1) throw new UsageError(`${what} ${JSON.stringify(word)}: expected NAME=VALUE`);
    return [word.slice(0, at), word.slice(at + 1)];
  });
}

function tlsOf(input: CommandContext): ClientTls | undefined {
  // Templates of containers set what they have no value for to nothing; a node reads its own so too.
  const variable = (name: string): string | undefined =>
    input.environment[name] === '' ? undefined : input.environment[name];
  const authority = input.option('tls-ca') ?? input.environment['HIGHWATER_CLIENT_TLS_CA'];
  // Not so this one: a mistake in a template would turn TLS off, and send the token in the clear.
  if (authority === '')
    throw new UsageError(
      '--tls-ca or HIGHWATER_CLIENT_TLS_CA is empty: name a file, or leave it out to go without TLS',
    );
  const certificate = input.option('tls-cert') ?? variable('HIGHWATER_CLIENT_TLS_CERT');
  const key = input.option('tls-key') ?? variable('HIGHWATER_CLIENT_TLS_KEY');
  if ((certificate === undefined) !== (key === undefined))
    throw new UsageError('--tls-cert and --tls-key go together');
  if (authority === undefined && certificate === undefined) return undefined;
  return {
    ...(authority === undefined ? {} : { authority: readPem('tls-ca', authority) }),
    ...(certificate === undefined || key === undefined ? {} : ownCertificate(certificate, key)),
  };
}

function ownCertificate(
  certificatePath: string,
  keyPath: string,
): Pick<ClientTls, 'certificate' | 'key'> {
  const certificate = readPem('tls-cert', certificatePath);
  const key = readPem('tls-key', keyPath);
  if (isKeyOf(key, certificate)) return { certificate, key };
  throw new UsageError('--tls-cert and --tls-key: expected a certificate (PEM) and its own key');
}

function isKeyOf(key: Buffer, certificate: Buffer): boolean {
  try {
    return new X509Certificate(certificate).checkPrivateKey(createPrivateKey(key));
  } catch {
    return false;
  }
}

function readPem(option: string, path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (caught) {
    const why = caught instanceof Error ? caught.message : String(caught);
    throw new UsageError(`--${option}: cannot read the file: ${why}`);
  }
}
