/** Every method of the public gRPC services. */
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { deliveryService } from '../../proto/generated/highwater/v1/delivery.ts';
import { fetchService } from '../../proto/generated/highwater/v1/fetch.ts';
import { groupService } from '../../proto/generated/highwater/v1/group.ts';
import { lockService } from '../../proto/generated/highwater/v1/lock.ts';
import { metadataService } from '../../proto/generated/highwater/v1/metadata.ts';
import { produceService } from '../../proto/generated/highwater/v1/produce.ts';
import { queueService } from '../../proto/generated/highwater/v1/queue.ts';
import { transactionService } from '../../proto/generated/highwater/v1/transaction.ts';
import type { StreamMethod, UnaryMethod } from '../../proto/runtime/rpc.ts';

export type PublicMethod = UnaryMethod<unknown, unknown> | StreamMethod<unknown, unknown>;

const services = [
  adminService,
  fetchService,
  deliveryService,
  groupService,
  lockService,
  metadataService,
  produceService,
  queueService,
  transactionService,
];

export const publicMethods = services.flatMap((service) => Object.values<PublicMethod>(service));
