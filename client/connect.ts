/** The entry point for applications: opens a client over gRPC, with the real clock. */

import { X509Certificate } from 'node:crypto';
import { isLoopback, parseHostPort } from '../proto/model/network/host-port.ts';
import {
  type ClientTls,
  createChannelCredentials,
  GrpcConnector,
  isSameTls,
} from '../proto/rpc/grpc/connector.ts';
import { rejectFakeTimers } from '../proto/runtime/node/fake-timers.ts';
import { nodeClock } from '../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../proto/runtime/node/node-random.ts';
import { rejectOldNode } from '../proto/runtime/node/node-version.ts';
import type { RpcConnector } from '../proto/runtime/rpc.ts';
import { type Client, type ClientOptions, openClient } from './client.ts';
import { ClientLog } from './client-log.ts';
import { explainExpiry } from './connect-errors.ts';
import type { ClientRuntime } from './connection/connection-pool.ts';
import { observeConnector } from './connection/observed-connector.ts';
import { loadTracing, type Tracing } from './tracing.ts';
import {
  formatValue,
  invalidRequest,
  rejectUnknownOptions,
  validateOptions,
} from './validation.ts';

/** Options for {@link connect}. */
export interface ConnectOptions extends ClientOptions {
  /**
   * TLS settings: the certificate authority and, for mutual TLS, the client's certificate and key.
   * A function is called before each new connection, so certificates can be renewed without
   * restarting the client. `true` trusts the authorities that Node trusts.
   * @defaultValue plaintext
   */
  readonly tls?: boolean | ClientTls | (() => ClientTls);
  /**
   * Whether to create spans and add trace headers, if an OpenTelemetry SDK has been started.
   * @defaultValue true
   */
  readonly tracing?: boolean;
}

const optionNames: Readonly<Record<keyof ConnectOptions, true>> = {
  brokers: true,
  user: true,
  password: true,
  allowPlaintextPassword: true,
  token: true,
  clientId: true,
  connectTimeoutMs: true,
  logger: true,
  signal: true,
  tls: true,
  tracing: true,
};
const tlsOptionNames: Readonly<Record<keyof ClientTls, true>> = {
  ca: true,
  cert: true,
  key: true,
  servername: true,
};

const warn: NonNullable<ClientRuntime['warn']> = (text, options) =>
  process.emitWarning(text, options);

/**
 * Connects to a cluster and waits for its metadata.
 *
 * @throws `CONNECTION_LOST` if no broker responds within `connectTimeoutMs`, or `UNAUTHENTICATED`
 * if the brokers reject the credentials.
 */
export async function connect(options: ConnectOptions): Promise<Client> {
  return openClient(await createClientRuntime(options), options);
}

/** Validates the options, and creates the real clock and network of a client. */
export async function createClientRuntime(options: ConnectOptions): Promise<ClientRuntime> {
  rejectOldNode();
  rejectFakeTimers();
  const { tls: tlsOption = false } = validateOptions(options, 'connect');
  rejectUnknownOptions(options, optionNames, 'connect');
  const log = new ClientLog({ clock: nodeClock, warn }, options.logger);
  const tls =
    tlsOption === false ? undefined : reloadingTls(tlsOption === true ? {} : tlsOption, log);
  const grpc = new GrpcConnector({ clock: nodeClock, ...(tls === undefined ? {} : { tls }) });
  // The connector also treats null as "no certificate".
  const certificate = (): string | Buffer | undefined => tls?.().cert ?? undefined;
  const hasCertificate = certificate() !== undefined;
  const connector = hasCertificate ? diagnoseExpiredCertificate(grpc, certificate) : grpc;
  const isTokenPlain = tls === undefined && (options.token ?? '') !== '';
  const runtime = {
    clock: nodeClock,
    random: nodeRandom,
    measuredRoundTripMs: (address?: string) => grpc.roundTrips.msTo(address),
    tracing: await selectTracing(options, log),
    isEncrypted: tls !== undefined,
    hasCertificate,
    warn,
    checkTimers: rejectFakeTimers,
  };
  return { ...runtime, connector: isTokenPlain ? warnOnPlaintextToken(connector, log) : connector };
}

async function selectTracing(
  { tracing = true, clientId }: ConnectOptions,
  log: ClientLog,
): Promise<Tracing | undefined> {
  if (typeof tracing !== 'boolean')
    throw invalidRequest(`tracing ${formatValue(tracing)}: expected true or false`);
  if (!tracing) return undefined;
  return loadTracing(clientId, (error) =>
    log.warn(
      'HIGHWATER_TRACING_UNAVAILABLE',
      `Tracing is off. Install @opentelemetry/api, or set tracing to false: ${String(error)}`,
    ),
  );
}

/**
 * Explains rejected connections when the client certificate has expired. Expiry is not checked up
 * front, because a broker that requires no certificate ignores it.
 */
function diagnoseExpiredCertificate(
  connector: RpcConnector,
  currentCertificate: () => string | Buffer | undefined,
): RpcConnector {
  const expiredAt = (): Date | undefined => {
    const certificate = currentCertificate();
    if (certificate === undefined) return undefined;
    const end = new Date(new X509Certificate(certificate).validTo);
    return end.getTime() <= nodeClock.wall() ? end : undefined;
  };
  return observeConnector(connector, () => ({
    onFailure: (error) => explainExpiry(error, expiredAt),
  }));
}

/**
 * Warns once when a token is sent in plaintext beyond loopback. Checks every dialed address,
 * because a bootstrap broker on loopback may advertise remote ones.
 */
function warnOnPlaintextToken(connector: RpcConnector, log: ClientLog): RpcConnector {
  let hasWarned = false;
  return {
    connect(address, purpose) {
      const host = parseHostPort(address)?.host ?? address;
      if (!hasWarned && !isLoopback(host)) {
        hasWarned = true;
        log.warn(
          'HIGHWATER_PLAINTEXT_TOKEN',
          `The token is sent to ${address} without TLS, so anyone on that network can read and use it. Set the tls option (--tls-ca on the command line).`,
        );
      }
      return connector.connect(address, purpose);
    },
  };
}

/**
 * Returns a function that yields the latest valid TLS settings. The certificate and key may be read
 * halfway through a renewal, so invalid settings are ignored with one warning.
 */
function reloadingTls(tlsOption: ClientTls | (() => ClientTls), log: ClientLog): () => ClientTls {
  const load = typeof tlsOption === 'function' ? tlsOption : () => tlsOption;
  let current = validateTls(load());
  let hasWarned = false;
  return () => {
    try {
      const tls = validateTls(load());
      if (!isSameTls(tls, current)) createChannelCredentials(tls);
      current = tls;
      hasWarned = false;
    } catch (caught) {
      const text = `Could not reload the TLS settings; new connections use the previous certificates: ${String(caught)}`;
      if (!hasWarned) log.warn('HIGHWATER_TLS_NOT_RENEWED', text);
      hasWarned = true;
    }
    return current;
  };
}

/** Validates and copies TLS settings. Node's other options, such as `pfx`, are rejected, not ignored. */
function validateTls(tls: ClientTls): ClientTls {
  const { ca, cert, key, servername } = validateOptions(tls, 'tls');
  rejectUnknownOptions(tls, tlsOptionNames, 'tls');
  if ((cert === undefined) !== (key === undefined))
    throw invalidRequest('tls: cert and key must be set together');
  // A promise has no own properties, so it would pass as `{}`: trust the system's authorities.
  if ('then' in tls) throw invalidRequest('tls: expected the TLS settings, not a promise');
  // Copy, because the user's function may mutate and return the same object each time.
  return { ca, cert, key, servername };
}
