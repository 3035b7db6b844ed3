/**
 * The identity of one Kafka connection. It starts as that of the client's certificate, if any, and a
 * SASL exchange replaces it. A client may repeat the exchange to extend its session (KIP-368).
 */

import type { SaslMechanism } from '../../../proto/model/access/users.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { ClientLane } from '../../../proto/runtime/scheduler.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { type ByteSocket, claimSlot, type PortResources } from '../../../proto/runtime/socket.ts';
import type { Payer } from '../../../proto/runtime/work-account.ts';
import type { Admission } from '../../api/admission.ts';
import { hostOf } from '../../security/access-control.ts';
import type { Credentials, Login, Principal } from '../../security/authenticator.ts';
import type { LoginAuthenticator } from '../../security/login/login-authenticator.ts';
import {
  type AuthenticationPolicy,
  acceptsPasswordFrom,
  type ListenerPolicies,
} from '../../security/login/policy.ts';
import { firstSaslStep, type SaslStep } from '../../security/login/sasl-mechanisms.ts';

export interface SaslOptions {
  readonly admission: Admission;
  /** Undefined if authentication is off. */
  readonly logins: LoginAuthenticator | undefined;
  readonly policyOf: ListenerPolicies;
  readonly clock: Clock;
}

interface Exchange {
  readonly mechanism: SaslMechanism;
  readonly step: SaslStep;
  readonly usesBareFrames: boolean;
}

/** Slows down a client that reconnects at once with the same wrong password. */
const failureDelayMs = 100;

export class SaslSession {
  readonly #options: SaslOptions & PortResources;
  readonly #policy: AuthenticationPolicy;
  readonly #remote: string;
  readonly #closed: AbortSignal;
  readonly #lane: ClientLane;
  #credentials: Credentials | undefined;
  #principal: Principal | undefined;
  #exchange: Exchange | undefined;
  #payer: Payer | undefined;

  constructor(
    options: SaslOptions & PortResources,
    { remote, certificateSubject, listener }: ByteSocket,
    closed: AbortSignal,
    lane: ClientLane,
  ) {
    this.#lane = lane;
    this.#options = options;
    this.#policy = options.policyOf(listener);
    this.#remote = remote;
    this.#closed = closed;
    const credentials = { headers: {}, certificateSubject, listener };
    this.#principal = options.admission.tryIdentify(credentials, remote);
    if (this.#principal === undefined) return;
    this.#credentials = credentials;
    this.#payer = options.admission.quotas.payerOf(this.#principal);
    // If this is refused, the client may still sign in as another principal.
    this.#options.slot.claim(this.#principal.name);
  }

  get payer(): Payer | undefined {
    return this.#payer;
  }

  /** How long the principal's request-time quota will delay its next request. */
  requestDelayMs(): number {
    if (this.#payer?.delayMs() === undefined) return 0;
    // Restarting the charge settles the time that the current request has used so far.
    this.#lane.charge();
    return this.#payer.delayMs() ?? 0;
  }

  /** Throws OVERLOADED if the listener has no room for this connection. */
  requireSlot(): void {
    if (this.#principal !== undefined) claimSlot(this.#options.slot, this.#principal.name);
  }

  /** The principal that last authenticated. For quotas only, because it may since have been revoked. */
  get principal(): Principal | undefined {
    return this.#principal;
  }

  /** Stays true after expiry, because an idle client renews its session only before its next request. */
  get hasAuthenticated(): boolean {
    return this.#credentials !== undefined;
  }

  /** Undefined before authentication and after expiry. Each request checks them for revocation. */
  get credentials(): Credentials | undefined {
    const login = this.#credentials?.login;
    return login !== undefined && login.expiresAtMs <= this.#options.clock.now()
      ? undefined
      : this.#credentials;
  }

  /** The time until the client must authenticate again, or 0 if it never has to. */
  get lifetimeMs(): number {
    const expiresAtMs = this.#credentials?.login?.expiresAtMs ?? Number.POSITIVE_INFINITY;
    if (this.isExchanging || expiresAtMs > Number.MAX_SAFE_INTEGER) return 0;
    return Math.max(1, Math.floor(expiresAtMs - this.#options.clock.now()));
  }

  /** Leaving PLAIN out stops a client before it has sent its password. */
  get mechanisms(): SaslMechanism[] {
    if (this.#options.logins === undefined) return [];
    return this.#policy.saslMechanisms.filter(
      (name) => name !== 'PLAIN' || acceptsPasswordFrom(this.#policy, hostOf(this.#remote)),
    );
  }

  get isExchanging(): boolean {
    return this.#exchange !== undefined;
  }

  /** After version 0 of the handshake, SASL messages have no Kafka header. */
  get expectsBareFrame(): boolean {
    return this.#exchange?.usesBareFrames === true;
  }

  /** Starts an exchange. Returns false if the mechanism is not offered. */
  begin(name: string, usesBareFrames: boolean): boolean {
    const { logins } = this.#options;
    const mechanism = this.mechanisms.find((offered) => offered === name);
    if (mechanism === undefined || logins === undefined) return false;
    this.#exchange = {
      mechanism,
      usesBareFrames,
      step: firstSaslStep(mechanism, logins, hostOf(this.#remote)),
    };
    return true;
  }

  /** Resolves to the reply to a SASL message. After a rejection, the connection must be closed. */
  async respond(message: Buffer): Promise<Buffer> {
    const { logins, clock } = this.#options;
    const exchange = this.#exchange;
    invariant(exchange !== undefined && logins !== undefined, 'a SASL message follows a handshake');
    try {
      return await logins.audited(
        hostOf(this.#remote),
        exchange.mechanism,
        this.#step(exchange, message),
      );
    } catch (caught) {
      await sleep(clock, failureDelayMs);
      throw caught;
    }
  }

  async #step(exchange: Exchange, message: Buffer): Promise<Buffer> {
    if (message.length > limits.maxKafkaUnauthenticatedBytes)
      throw new HighwaterError(
        'UNAUTHENTICATED',
        `the SASL message exceeds ${limits.maxKafkaUnauthenticatedBytes} bytes`,
      );
    const result = await exchange.step(message.toString());
    if ('login' in result) this.#logIn({ ...result.login, mechanism: exchange.mechanism });
    this.#exchange = 'next' in result ? { ...exchange, step: result.next } : undefined;
    return Buffer.from(result.reply);
  }

  #logIn(login: Login): void {
    const { admission, clock } = this.#options;
    const previous = this.#credentials?.login;
    if (previous !== undefined && previous.identity.name !== login.identity.name)
      throw new HighwaterError(
        'UNAUTHENTICATED',
        'a connection cannot change its principal; open a new one',
      );
    const expiresAtMs = Math.min(login.expiresAtMs, clock.now() + this.#policy.maxSessionMs);
    const credentials = {
      headers: {},
      certificateSubject: undefined,
      login: { ...login, expiresAtMs },
    };
    this.#principal = admission.identify({
      credentials,
      connection: this.#remote,
      connectionClosed: this.#closed,
    });
    this.requireSlot();
    this.#payer = admission.quotas.payerOf(this.#principal);
    this.#credentials = credentials;
  }
}
