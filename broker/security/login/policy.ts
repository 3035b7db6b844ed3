import type { SaslMechanism } from '../../../proto/model/access/users.ts';
import { isLoopback } from '../../../proto/model/network/host-port.ts';
import type { NodeConfig } from '../../config/node-settings.ts';

/** How the clients of one listener may sign in. */
export interface AuthenticationPolicy {
  readonly saslMechanisms: readonly SaslMechanism[];
  /** The longest time until a SASL client must authenticate again. May be infinite. */
  readonly maxSessionMs: number;
  /** Whether other machines may send a password. SCRAM never sends one, so it is not affected. */
  readonly acceptsRemotePasswords: boolean;
}

export function authenticationPolicy(
  config: NodeConfig,
  isEncrypted: boolean,
): AuthenticationPolicy {
  return {
    saslMechanisms: config.saslMechanisms,
    maxSessionMs: config.saslSessionMs || Number.POSITIVE_INFINITY,
    acceptsRemotePasswords: isEncrypted || config.allowsPlaintextPasswords,
  };
}

/** Returns the policy of a named listener, or of the default one. */
export type ListenerPolicies = (listener: string | undefined) => AuthenticationPolicy;

export function listenerPolicies(config: NodeConfig): ListenerPolicies {
  const byDefault = authenticationPolicy(config, config.tlsCert !== undefined);
  const named = new Map<string | undefined, AuthenticationPolicy>(
    config.listeners.map(({ name, transport }) => [
      name,
      authenticationPolicy(config, transport !== 'plaintext'),
    ]),
  );
  return (listener) => named.get(listener) ?? byDefault;
}

export function acceptsPasswordFrom(policy: AuthenticationPolicy, host: string): boolean {
  return policy.acceptsRemotePasswords || isLoopback(host);
}
