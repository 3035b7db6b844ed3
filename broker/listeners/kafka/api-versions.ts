/** Version negotiation: a client's first request, and its only way to learn what is supported. */

import { encodeResponse } from '../../../proto/kafka/envelope.ts';
import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { apiVersionsApi } from '../../../proto/kafka/messages/connection.ts';
import type { RequestOf, ResponseOf } from '../../../proto/kafka/schema.ts';
import { featureLevels } from '../../../proto/model/cluster/feature-levels.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { LiveCluster } from '../../api/metadata/routing-api.ts';
import { clusterError } from './errors.ts';
import type { KafkaRouter } from './router.ts';

/** The name under which Kafka's tools see the cluster's feature level. */
export const featureName = 'highwater.version';

/** Clients that know KIP-890 use it only if this feature is finalized at version 2. */
const transactionFeature = 'transaction.version';
const shareFeature = 'share.version';

export function registerApiVersions(router: KafkaRouter, { metadata, routing }: BrokerApi): void {
  router.register(apiVersionsApi, {
    isPublic: true,
    handle({ listener }, request) {
      if ((request.clusterId === null) !== (request.nodeId === -1))
        return { errorCode: kafkaErrors.INVALID_REQUEST };
      if (request.clusterId !== null && isMisrouted(request, routing.cluster(listener)))
        return { errorCode: kafkaErrors.REBOOTSTRAP_REQUIRED };
      const apiKeys = router.routes.map(({ api, minVersion, maxVersion }) => ({
        apiKey: api.key,
        minVersion,
        maxVersion,
      }));
      return { apiKeys, ...describeFeatures(metadata.featureLevel) };
    },
    fail: clusterError,
  });
}

/**
 * Whether the client meant to reach another broker, whose address this one has taken over
 * (KIP-1242). A broker that has not loaded its metadata yet can only compare the node ID.
 */
function isMisrouted(
  meant: RequestOf<typeof apiVersionsApi>,
  { clusterId, nodeId }: LiveCluster,
): boolean {
  return meant.nodeId !== nodeId || (clusterId !== undefined && meant.clusterId !== clusterId);
}

/** The level is 0 until metadata is loaded. It never decreases, so it can be its own epoch. */
function describeFeatures(level: number): ResponseOf<typeof apiVersionsApi> {
  const { minFeatureLevel, maxFeatureLevel } = featureLevels;
  const supportedFeatures = [
    { name: featureName, minVersion: minFeatureLevel, maxVersion: maxFeatureLevel },
    { name: transactionFeature, minVersion: 1, maxVersion: 2 },
    { name: shareFeature, minVersion: 1, maxVersion: 1 },
  ];
  if (level === 0) return { supportedFeatures };
  const finalizedFeatures = [
    { name: featureName, minVersionLevel: level, maxVersionLevel: level },
    { name: transactionFeature, minVersionLevel: 2, maxVersionLevel: 2 },
    { name: shareFeature, minVersionLevel: 1, maxVersionLevel: 1 },
  ];
  return { supportedFeatures, finalizedFeatures, finalizedFeaturesEpoch: level };
}

/**
 * The response to an ApiVersions request that is newer than this broker. It uses version 0, which
 * every client can read, and names the versions to retry with (KIP-511).
 */
export function encodeVersionFallback(correlationId: number): Uint8Array[] {
  const [minVersion, maxVersion] = apiVersionsApi.versions;
  const apiKeys = [{ apiKey: apiVersionsApi.key, minVersion, maxVersion }];
  const response = { errorCode: kafkaErrors.UNSUPPORTED_VERSION, apiKeys };
  return encodeResponse(apiVersionsApi, { version: 0, correlationId }, response);
}
