import { isLoopback } from '../../../proto/model/host-port.ts';
import type { NodeConfig } from '../../../proto/model/node-settings.ts';
import type { SaslMechanism } from '../../../proto/model/users.ts';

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

export function acceptsPasswordFrom(policy: AuthenticationPolicy, host: string): boolean {
  return policy.acceptsRemotePasswords || isLoopback(host);
}
