import { Channel, ChannelCredentials, type ChannelOptions, connectivityState } from '@grpc/grpc-js';
import { HighwaterError } from '../../model/errors.ts';
import type { InvariantViolation } from '../../model/invariant.ts';
import { limits } from '../../model/limits.ts';
import type { Clock } from '../../runtime/clock.ts';
import { type Logger, silentLogger } from '../../runtime/logger.ts';
import { validateCaCertificate } from '../../runtime/node/authority-check.ts';
import { DnsResolver } from '../../runtime/node/dns-resolver.ts';
import type { RpcChannel, RpcConnector } from '../../runtime/rpc.ts';
import { CallChannel } from '../call/call-channel.ts';
import { followConnections, omitAddressNames, shareLookups } from './client-internals.ts';
import { GrpcClientTransport } from './client-transport.ts';
import { proveRopeSupport } from './rope-support.ts';

/** What a client shows and trusts. PEM text or bytes. */
export interface ClientTls {
  /** Authorities that may have signed the server's certificate; the system's if absent. */
  readonly authority?: string | Buffer | undefined;
  /** Own certificate chain and key, for servers that ask for one. */
  readonly certificate?: string | Buffer | undefined;
  readonly key?: string | Buffer | undefined;
  /** Name to expect in the server's certificate instead of the host of the address. */
  readonly serverName?: string | undefined;
}

export interface GrpcConnectorOptions {
  readonly clock: Clock;
  readonly logger?: Logger;
  /** Asked before each new connection, so that renewed certificates take effect. Absent: plaintext. */
  readonly tls?: () => ClientTls;
  /** HTTP/2 window of the answers; more than the default only where bulk flows one way. */
  readonly windowBytes?: number;
  readonly onInvariantViolation?: (violation: InvariantViolation) => void;
}

/** A channel of the library, which makes all its connections with what it was given. */
interface Dialled {
  readonly channel: Channel;
  readonly tls: ClientTls | undefined;
  close(): void;
}

/** Opens channels over grpc-js. Every channel has a connection of its own. */
export class GrpcConnector implements RpcConnector {
  readonly #options: GrpcConnectorOptions;
  readonly #logger: Logger;
  readonly #lookups: DnsResolver;

  constructor(options: GrpcConnectorOptions) {
    this.#options = options;
    this.#logger = options.logger ?? silentLogger;
    this.#lookups = new DnsResolver(options.clock, this.#logger);
    void proveRopeSupport(this.#logger);
  }

  connect(address: string, purpose: string): RpcChannel {
    const { clock, tls, onInvariantViolation } = this.#options;
    let dialled = this.#dial(address, tls?.());
    return new CallChannel({
      address,
      clock,
      defects: { logger: this.#logger.with({ address, purpose }), onInvariantViolation },
      open: (call, listener) => {
        dialled = this.#renewed(address, dialled);
        return new GrpcClientTransport(dialled.channel, call, listener);
      },
      closeConnection: () => {
        dialled.close();
        return Promise.resolve();
      },
    });
  }

  #dial(address: string, tls: ClientTls | undefined): Dialled {
    const credentials =
      tls === undefined ? ChannelCredentials.createInsecure() : createChannelCredentials(tls);
    omitAddressNames(credentials);
    const channel = new Channel(address, credentials, this.#channelOptions(tls));
    shareLookups(channel, this.#lookups);
    const endConnections = followConnections(channel, this.#options.clock);
    const close = (): void => {
      channel.close();
      endConnections();
    };
    return { channel, tls, close };
  }

  /** A connection that is open, or being made, stays: its calls are not to fail for a renewal. */
  #renewed(address: string, dialled: Dialled): Dialled {
    if (dialled.tls === undefined) return dialled;
    const state = dialled.channel.getConnectivityState(false);
    if (state === connectivityState.READY || state === connectivityState.CONNECTING) return dialled;
    const tls = this.#options.tls?.() ?? dialled.tls;
    if (isSameTls(tls, dialled.tls)) return dialled;
    const next = this.#dial(address, tls);
    dialled.close();
    return next;
  }

  #channelOptions(tls: ClientTls | undefined): ChannelOptions {
    return {
      'grpc-node.flow_control_window': this.#options.windowBytes ?? limits.rpcWindowBytes,
      'grpc.max_receive_message_length': limits.maxRpcMessageBytes,
      'grpc.max_send_message_length': limits.maxRpcMessageBytes + batchSlackBytes,
      // Without it two channels with equal options share one connection.
      'grpc.use_local_subchannel_pool': 1,
      'grpc.enable_channelz': 0,
      'grpc.enable_retries': 0,
      // -1: nothing fits, not even an empty message, so that a message is reported as sent when it is.
      'grpc.per_rpc_retry_buffer_size': -1,
      // `https_proxy` and its like are set for the web; brokers are dialled directly, as Kafka's are.
      'grpc.enable_http_proxy': 0,
      'grpc.service_config_disable_resolution': 1,
      'grpc.keepalive_time_ms': limits.rpcKeepaliveMs,
      'grpc.keepalive_timeout_ms': limits.rpcKeepaliveTimeoutMs,
      'grpc.keepalive_permit_without_calls': 1,
      'grpc.initial_reconnect_backoff_ms': reconnectMsMin,
      'grpc.max_reconnect_backoff_ms': reconnectMsMax,
      // A machine that comes back may have another address; the library would ask twice a minute.
      'grpc.dns_min_time_between_resolutions_ms': reconnectMsMax,
      ...(tls?.serverName === undefined ? {} : { 'grpc.ssl_target_name_override': tls.serverName }),
    };
  }
}

/** A batch of messages is one message to the library: its inner headers count as well. */
const batchSlackBytes = 64 * 1024;
const reconnectMsMin = 50;
const reconnectMsMax = 1000;

export function isSameTls(one: ClientTls, other: ClientTls): boolean {
  const parts = ['authority', 'certificate', 'key', 'serverName'] as const;
  return one === other || parts.every((part) => String(one[part]) === String(other[part]));
}

/** Throws INVALID_CONFIG for what is no PEM, and for the key of another certificate. */
export function createChannelCredentials({
  authority,
  key,
  certificate,
}: ClientTls): ChannelCredentials {
  const bytesOf = (pem: string | Buffer | undefined): Buffer | null =>
    typeof pem === 'string' ? Buffer.from(pem) : (pem ?? null);
  try {
    if (authority !== undefined) validateCaCertificate(authority);
    return ChannelCredentials.createSsl(bytesOf(authority), bytesOf(key), bytesOf(certificate));
  } catch (cause) {
    throw new HighwaterError('INVALID_CONFIG', `tls cannot be used: ${String(cause)}`, { cause });
  }
}
