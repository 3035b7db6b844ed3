/** FindCoordinator, for every kind of coordinator. */

import { findCoordinatorApi } from '../../../proto/kafka/messages/groups.ts';
import type { RequestOf } from '../../../proto/kafka/schema.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { RequestContext } from '../../api/request.ts';
import type { CoordinatorAddress } from '../../coordinator/runtime/coordinator-runtime.ts';
import { type ErrorMapping, groupError, kafkaError, transactionError } from './errors.ts';
import { servePerKey } from './per-key.ts';
import type { KafkaContext, KafkaRouter } from './router.ts';

interface CoordinatorKind {
  find(api: BrokerApi, context: RequestContext, key: string): Promise<CoordinatorAddress>;
  readonly mapError: ErrorMapping;
}

/** By Kafka's key type. */
const kinds: Readonly<Record<number, CoordinatorKind>> = {
  0: {
    find: ({ groups }, context, key) => groups.findCoordinator(context, key),
    mapError: groupError,
  },
  1: {
    find: ({ transactions }, context, key) => transactions.findCoordinator(context, key),
    mapError: transactionError,
  },
};

const firstBatchedVersion = 4;

export function registerFindCoordinator(router: KafkaRouter, api: BrokerApi): void {
  router.register(findCoordinatorApi, {
    async handle(context, request) {
      const { keyType } = request;
      const kind = kinds[keyType];
      if (kind === undefined)
        throw new HighwaterError('INVALID_REQUEST', `unsupported coordinator key type ${keyType}`);
      const coordinators = await servePerKey<object>(
        context,
        keysOf(request, context),
        async (key) => ({ key, ...(await kind.find(api, context, key)) }),
        (key, error) => notFound(keyType, key, error),
      );
      return { ...coordinators[0], coordinators };
    },
    fail(error, request, context) {
      const coordinators = keysOf(request, context).map((key) =>
        notFound(request.keyType, key, error),
      );
      return { ...coordinators[0], coordinators };
    },
  });
}

function keysOf(
  request: RequestOf<typeof findCoordinatorApi>,
  { version }: KafkaContext,
): readonly string[] {
  return version < firstBatchedVersion ? [request.key] : request.coordinatorKeys;
}

/**
 * COORDINATOR_NOT_AVAILABLE is the only code that every client retries here. It also covers a new
 * cluster that has too few brokers to create the internal topic yet.
 */
function notFound(keyType: number, key: string, error: HighwaterError) {
  const isTemporary = error.retriable || error.code === 'INVALID_REPLICATION_FACTOR';
  const mapped = isTemporary
    ? kafkaError('COORDINATOR_NOT_AVAILABLE', error.message)
    : (kinds[keyType]?.mapError ?? groupError)(error);
  return { key, nodeId: -1, port: -1, ...mapped };
}
