/** Translates SaslHandshake and SaslAuthenticate. Any failure ends the connection. */

import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { saslAuthenticateApi, saslHandshakeApi } from '../../../proto/kafka/messages/connection.ts';
import { kafkaError } from './errors.ts';
import type { KafkaRouter } from './router.ts';

export function registerSasl(router: KafkaRouter): void {
  router.register(saslHandshakeApi, {
    isPublic: true,
    handle({ peer, version }, { mechanism }) {
      const { mechanisms, isExchanging } = peer.sasl;
      if (!isExchanging && peer.sasl.begin(mechanism, version === 0)) return { mechanisms };
      peer.end();
      return {
        errorCode: isExchanging
          ? kafkaErrors.ILLEGAL_SASL_STATE
          : kafkaErrors.UNSUPPORTED_SASL_MECHANISM,
        mechanisms,
      };
    },
    fail(error, _request, { peer }): undefined {
      peer.close(error.message);
    },
  });
  router.register(saslAuthenticateApi, {
    isPublic: true,
    async handle({ peer }, request) {
      if (!peer.sasl.isExchanging) {
        peer.end();
        return kafkaError('ILLEGAL_SASL_STATE', 'send SaslHandshake before SaslAuthenticate');
      }
      const authBytes = await peer.sasl.respond(request.authBytes);
      return { authBytes, sessionLifetimeMs: peer.sasl.lifetimeMs };
    },
    fail({ code, message }, _request, { peer }) {
      // Clients give up after any error code here, but retry after a disconnection.
      if (code !== 'UNAUTHENTICATED') {
        peer.close(message);
        return undefined;
      }
      peer.end();
      return kafkaError('SASL_AUTHENTICATION_FAILED', `Authentication failed: ${message}`);
    },
  });
}
