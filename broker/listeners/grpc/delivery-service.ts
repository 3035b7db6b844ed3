/** Translates `DeliveryService` to the delivery API. */
import * as wire from '../../../proto/generated/highwater/v1/delivery.ts';
import { totalLength } from '../../../proto/model/buffer-retention.ts';
import type { Acknowledgement } from '../../../proto/model/delivery.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { MethodRouter } from './method-router.ts';

const defaultMaxRecords = 500;
const defaultMaxBytes = 1024 * 1024;

export function registerDeliveryService(router: MethodRouter, { delivery }: BrokerApi): void {
  router.unary(wire.deliveryService.receive, async (context, request) => {
    const { partitions, ...settings } = await delivery.receive(context, {
      ...request,
      maxRecords: request.maxRecords || defaultMaxRecords,
      maxBytes: request.maxBytes || defaultMaxBytes,
    });
    return {
      ...settings,
      partitions: partitions.map(({ batches, ...result }) => ({
        ...result,
        batchBytes: totalLength(batches),
      })),
      batches: partitions.flatMap(({ batches }) => batches),
    };
  });
  router.unary(wire.deliveryService.acknowledge, async (context, request) => {
    const partitions = request.partitions.map((partition) => ({
      ...partition,
      acknowledgements: partition.acknowledgements.map(decodeAcknowledgement),
    }));
    return delivery.acknowledge(context, { ...request, partitions });
  });
  router.unary(wire.deliveryService.releaseWorker, (context, worker) => {
    delivery.releaseWorker(context, worker);
    return Promise.resolve({});
  });
}

function decodeAcknowledgement(sent: wire.Acknowledgement): Acknowledgement {
  const { type, firstOffset } = sent;
  if (type === 'unspecified')
    throw new HighwaterError(
      'INVALID_REQUEST',
      `the acknowledgement of offset ${firstOffset} has no type`,
    );
  return { ...sent, type };
}
