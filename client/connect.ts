/** Opens a client over real connections. */
import { X509Certificate } from 'node:crypto';
import { isLoopback, parseHostPort } from '../proto/model/host-port.ts';
import {
  type ClientTls,
  createChannelCredentials,
  GrpcConnector,
  isSameTls,
} from '../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../proto/runtime/node/node-random.ts';
import type { RpcConnector } from '../proto/runtime/rpc.ts';
import { type Client, type ClientOptions, openClient } from './client.ts';
import type { ClientMachine } from './connection/broker-channels.ts';
import { checkedOptions, checkNames, invalidRequest } from './connection/checked-input.ts';
import { withExpiry } from './connection/foreign-answer.ts';
import { watchedConnector } from './connection/watched-connector.ts';

export interface ConnectOptions extends ClientOptions {
  /**
   * Authority, own certificate and key; absent for plaintext. A function is asked before each new connection, so that a
   * client outlives its certificate.
   */
  readonly tls?: ClientTls | (() => ClientTls);
}

const names: Readonly<Record<keyof ConnectOptions, true>> = {
  brokers: true,
  token: true,
  clientId: true,
  connectTimeoutMs: true,
  signal: true,
  tls: true,
};
const tlsNames: Readonly<Record<keyof ClientTls, true>> = {
  authority: true,
  certificate: true,
  key: true,
  serverName: true,
};

const warn: NonNullable<ClientMachine['warn']> = (text, about) => process.emitWarning(text, about);

/** Connects to a cluster. Rejects with CONNECTION_LOST if no broker answers in time. */
export async function connect(options: ConnectOptions): Promise<Client> {
  const { tls: given } = checkedOptions(options, 'connect');
  checkNames(options, names, 'connect');
  const tls = given === undefined ? undefined : tlsInForce(given);
  const grpc = new GrpcConnector({ clock: nodeClock, ...(tls === undefined ? {} : { tls }) });
  // The connector takes null for none as well.
  const certificate = (): string | Buffer | undefined => tls?.().certificate ?? undefined;
  const hasCertificate = certificate() !== undefined;
  const connector = hasCertificate ? namingExpiry(grpc, certificate) : grpc;
  const isTokenPlain = tls === undefined && (options.token ?? '') !== '';
  const machine = {
    clock: nodeClock,
    random: nodeRandom,
    hasCertificate,
    warn,
  };
  return openClient(
    { ...machine, connector: isTokenPlain ? warningOfToken(connector) : connector },
    options,
  );
}

/** Only where a connection is refused: a broker that asks for no certificate does not mind an old one. */
function namingExpiry(
  connector: RpcConnector,
  shown: () => string | Buffer | undefined,
): RpcConnector {
  const expiredAt = (): Date | undefined => {
    const certificate = shown();
    if (certificate === undefined) return undefined;
    const end = new Date(new X509Certificate(certificate).validTo);
    return end.getTime() <= nodeClock.wall() ? end : undefined;
  };
  return watchedConnector(connector, () => ({ failed: (error) => withExpiry(error, expiredAt) }));
}

/** Warns once. Of what is dialled, not of `brokers`: a broker on loopback may name others that are not. */
function warningOfToken(connector: RpcConnector): RpcConnector {
  let hasWarned = false;
  return {
    connect(address, purpose) {
      const host = parseHostPort(address)?.host ?? address;
      if (!hasWarned && !isLoopback(host)) {
        hasWarned = true;
        warn(
          `The token is sent to ${address} without TLS: whoever sees that network can read and use it. Give tls (on the command line: --tls-ca).`,
          { code: 'HIGHWATER_PLAIN_TOKEN' },
        );
      }
      return connector.connect(address, purpose);
    },
  };
}

/** Files are read while they are replaced, one before the other: what cannot be used changes nothing, and is told once. */
function tlsInForce(given: ClientTls | (() => ClientTls)): () => ClientTls {
  const ask = typeof given === 'function' ? given : () => given;
  let inForce = checkedTls(ask());
  let isTold = false;
  return () => {
    try {
      const tls = checkedTls(ask());
      if (!isSameTls(tls, inForce)) createChannelCredentials(tls);
      inForce = tls;
      isTold = false;
    } catch (caught) {
      const text = `New connections use the certificates of before: ${String(caught)}`;
      if (!isTold) warn(text, { code: 'HIGHWATER_TLS_NOT_RENEWED' });
      isTold = true;
    }
    return inForce;
  };
}

/** Node's own names for the same (ca, cert) would leave the system's authorities and no certificate in force. */
function checkedTls(tls: ClientTls): ClientTls {
  const { authority, certificate, key, serverName } = checkedOptions(tls, 'tls');
  checkNames(tls, tlsNames, 'tls');
  if ((certificate === undefined) !== (key === undefined))
    throw invalidRequest('tls: certificate and key go together');
  // A promise has no names of its own, and would pass for the system's authorities.
  if ('then' in tls) throw invalidRequest('tls: expected the certificates, and no promise of them');
  // A copy: the function may give one object again and again, and change it.
  return { authority, certificate, key, serverName };
}
