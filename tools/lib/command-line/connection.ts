/** The connection options of the CLI, and the client that is created from them. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { type Client, openClient } from '../../../client/client.ts';
import { createClientRuntime } from '../../../client/connect.ts';
import type { CredentialOptions } from '../../../client/connection/credentials.ts';
import { isHostPort } from '../../../client/validation.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nearestWord } from '../../../proto/model/primitives/nearest-word.ts';
import type { ClientTls } from '../../../proto/rpc/grpc/connector.ts';
import { parseInteger } from './arguments.ts';
import { type CommandContext, type CommandOption, commandClock, UsageError } from './command.ts';
import { defaultBroker, defaultBrokers, firstToAnswer } from './default-brokers.ts';
import { applyProfile } from './profiles.ts';
import { reportOutages, warningLogger } from './progress.ts';
import { readSecret } from './stdin.ts';
import { toBaseUnit } from './units.ts';

/** Options accepted by every command that connects to a cluster. */
export const clusterOptions: readonly CommandOption[] = [
  {
    name: 'profile',
    value: 'NAME',
    description: 'Saved connection profile (default $HIGHWATER_PROFILE or the current one).',
  },
  {
    name: 'brokers',
    short: 'b',
    value: 'HOST:PORT,…',
    description:
      'Bootstrap brokers (default $HIGHWATER_BROKERS, or 127.0.0.1:9092 or another "dev" node).',
  },
  {
    name: 'user',
    value: 'NAME',
    description:
      'User to sign in as (default $HIGHWATER_USER). Prompts unless $HIGHWATER_PASSWORD is set.',
  },
  {
    name: 'allow-plaintext-password',
    description: 'Send the password to other machines even without TLS.',
  },
  {
    name: 'token',
    value: 'TOKEN',
    description: 'Bearer token. Prefer $HIGHWATER_TOKEN: options are visible in the process list.',
  },
  {
    name: 'timeout',
    value: 'DURATION',
    description: 'Timeout for the initial connection to a broker.',
    default: '5s',
  },
  {
    name: 'tls-ca',
    value: 'FILE',
    description:
      'CA certificate (PEM) for verifying brokers. Enables TLS (default $HIGHWATER_CLIENT_TLS_CA).',
  },
  {
    name: 'tls-cert',
    value: 'FILE',
    description: 'Client certificate (PEM) for mutual TLS (default $HIGHWATER_CLIENT_TLS_CERT).',
  },
  {
    name: 'tls-key',
    value: 'FILE',
    description: 'Private key (PEM) for --tls-cert (default $HIGHWATER_CLIENT_TLS_KEY).',
  },
];

/** Longer than a controller failover, so that an ordinary failover causes no warning. */
const quorumCheckDelayMs = 4_000;
/** How long a default address, which is on this machine, may stay silent before it counts as frozen. */
const maxSilenceMs = 2_000;

/** The plain values of `ConnectOptions` that the command line, environment and profile select. */
export type CliConnectOptions = CredentialOptions & {
  readonly brokers: readonly string[];
  readonly clientId: string;
  readonly connectTimeoutMs: number;
  readonly tls?: ClientTls;
};

/** Whether the user has named a cluster, rather than relying on the default address. */
export function hasBrokers(context: CommandContext): boolean {
  return (context.option('brokers') ?? applyProfile(context)['HIGHWATER_BROKERS']) !== undefined;
}

/** Reads the options in `clusterOptions`. It may prompt for a password. */
export async function connectOptions(context: CommandContext): Promise<CliConnectOptions> {
  const environment = applyProfile(context);
  const named = context.option('brokers') ?? environment['HIGHWATER_BROKERS'];
  const brokers = parseBrokers(named ?? defaultBroker);
  const tls = loadTls({ ...context, environment });
  const timeout = toBaseUnit(context.option('timeout') ?? '5s', 'ms', '--timeout');
  const connectTimeoutMs = parseInteger(timeout, '--timeout', 1);
  const credentials = await loadCredentials({ ...context, environment });
  // `highwater dev` has neither credentials nor TLS, so these are meant for another cluster.
  const mayFallBack = named === undefined && !tls && !credentials.user && !credentials.token;
  return {
    brokers: mayFallBack ? [await findDefaultBroker(context, connectTimeoutMs)] : brokers,
    clientId: 'highwater-cli',
    connectTimeoutMs,
    ...credentials,
    ...(tls && { tls }),
  };
}

/** If no address answers, this returns the first, where a broker may still be starting. */
async function findDefaultBroker(context: CommandContext, timeoutMs: number): Promise<string> {
  const runtime = context.runtime ?? (await createClientRuntime({ brokers: defaultBrokers }));
  const options = { timeoutMs: Math.min(timeoutMs, maxSilenceMs), signal: context.signal };
  const address = (await firstToAnswer(runtime, defaultBrokers, options)) ?? defaultBroker;
  if (address !== defaultBroker)
    context.output.note(`${defaultBroker} does not answer, so this command uses ${address}.`);
  return address;
}

/** Connects a client, calls `run` with it, and always closes it afterwards. */
export async function withClient<Result>(
  context: CommandContext,
  run: (client: Client) => Promise<Result>,
  requirements?: { readonly needsMetadata: boolean },
): Promise<Result> {
  const { tls, ...plain } = await connectOptions(context);
  const options = { ...plain, signal: context.signal };
  const real = { ...options, logger: warningLogger(context), ...(tls && { tls }) };
  const client = await (context.runtime === undefined
    ? openClient(await createClientRuntime(real), real, requirements)
    : openClient(context.runtime, options, requirements));
  const clock = commandClock(context);
  const quorumCheck = clock.after(
    quorumCheckDelayMs,
    () => void warnIfNoController(client, context),
  );
  try {
    using _outages = reportOutages(context, client);
    return await run(client);
  } catch (caught) {
    throw await addTopicSuggestion(client, caught);
  } finally {
    quorumCheck.cancel();
    await client.close();
  }
}

export function parseBrokers(list: string, label = '--brokers'): string[] {
  const brokers = list
    .split(',')
    .map((address) => address.trim())
    .filter((address) => address !== '');
  const invalid = brokers.find((address) => !isHostPort(address));
  if (invalid !== undefined || brokers.length === 0)
    throw new UsageError(`${label} ${JSON.stringify(invalid ?? list)}: expected host:port`);
  return brokers;
}

/** Calls are retried for 30 s. If the quorum is lost, this explains the silence early. */
async function warnIfNoController(
  { admin }: Client,
  { output, signal }: CommandContext,
): Promise<void> {
  // Errors are ignored here because the command's own calls report them.
  const cluster = await admin.describeCluster({ signal }).catch(() => undefined);
  if (cluster !== undefined && cluster.controller === undefined)
    output.note(
      'No controller is active. Metadata changes and leader elections are blocked until a majority of the voters is up. If it is, run "highwater cluster health".',
    );
}

/** Adds the most similar existing topic to an UNKNOWN_TOPIC error. Uses only cached metadata. */
async function addTopicSuggestion({ admin }: Client, error: unknown): Promise<unknown> {
  if (!(error instanceof HighwaterError) || error.code !== 'UNKNOWN_TOPIC') return error;
  const { code, message, outcome, details } = error;
  const { topic } = details;
  if (topic === undefined) return error;
  const names = (await admin.listTopics({ cached: true })).map(({ name }) => name);
  const nearest = nearestWord(topic, names);
  if (nearest === undefined || nearest === topic) return error;
  // The suggestion replaces the advice to create the topic.
  return new HighwaterError(
    code,
    `${message.replace(/; create it .*/, '')}. Did you mean "${nearest}"?`,
    {
      cause: error,
      outcome,
      details,
    },
  );
}

/** An option overrides the other kind of credentials in the environment or profile. */
async function loadCredentials(context: CommandContext): Promise<CredentialOptions> {
  const { HIGHWATER_USER, HIGHWATER_PASSWORD, HIGHWATER_TOKEN } = context.environment;
  const user = context.option('user') ?? (context.has('token') ? undefined : HIGHWATER_USER);
  const token = context.option('token') ?? (context.has('user') ? undefined : HIGHWATER_TOKEN);
  if (!user) return { token };
  if (token)
    throw new UsageError('both a user and a token are set; choose one with --user or --token');
  const password =
    HIGHWATER_PASSWORD ??
    (context.isInteractive === true
      ? await readSecret(context, `Password to sign in as ${user}:`)
      : '');
  if (password === '')
    throw new UsageError(`set HIGHWATER_PASSWORD to sign in as ${JSON.stringify(user)}`);
  return { user, password, allowPlaintextPassword: context.has('allow-plaintext-password') };
}

function loadTls(context: CommandContext): ClientTls | undefined {
  // Container templates set unused variables to "", so treat those as unset, as the server does.
  const variable = (name: string): string | undefined =>
    context.environment[name] === '' ? undefined : context.environment[name];
  const ca = context.option('tls-ca') ?? context.environment['HIGHWATER_CLIENT_TLS_CA'];
  // The CA is the exception: a template mistake must not disable TLS and expose the token.
  if (ca === '')
    throw new UsageError(
      '--tls-ca or HIGHWATER_CLIENT_TLS_CA is empty. Set it to a file, or unset it to connect without TLS.',
    );
  const cert = context.option('tls-cert') ?? variable('HIGHWATER_CLIENT_TLS_CERT');
  const key = context.option('tls-key') ?? variable('HIGHWATER_CLIENT_TLS_KEY');
  return readTlsFiles({ ca, cert, key }, 'tls');
}

/** Reads the files of the options `--PREFIX-ca`, `-cert` and `-key`. Undefined if none is set. */
export function readTlsFiles(
  paths: Readonly<Record<'ca' | 'cert' | 'key', string | undefined>>,
  prefix: string,
): ClientTls | undefined {
  const pair = `--${prefix}-cert and --${prefix}-key`;
  if ((paths.cert === undefined) !== (paths.key === undefined))
    throw new UsageError(`${pair} must be used together`);
  const authority = paths.ca === undefined ? undefined : { ca: readPem(`${prefix}-ca`, paths.ca) };
  if (paths.cert === undefined || paths.key === undefined) return authority;
  const cert = readPem(`${prefix}-cert`, paths.cert);
  const key = readPem(`${prefix}-key`, paths.key);
  if (isMatchingKey(key, cert)) return { ...authority, cert, key };
  throw new UsageError(`${pair}: expected a PEM certificate and its matching private key`);
}

function isMatchingKey(key: Buffer, cert: Buffer): boolean {
  try {
    return new X509Certificate(cert).checkPrivateKey(createPrivateKey(key));
  } catch {
    return false;
  }
}

export function readPem(option: string, path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (caught) {
    const reason = caught instanceof Error ? caught.message : String(caught);
    throw new UsageError(`--${option}: cannot read the file: ${reason}`);
  }
}
