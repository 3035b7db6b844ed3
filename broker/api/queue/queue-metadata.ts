/** Authorizes, finds and changes a queue's entry in the cluster metadata. */

import type { MetadataImage, QueueImage } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { requireFeature } from '../../../proto/model/feature-levels.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { Operation } from '../../security/authorizer.ts';
import { type Admission, checkClientName } from '../admission.ts';
import type { ControllerGateway } from '../controller-gateway.ts';
import { type MetadataSource, waitForLatestMetadata } from '../metadata-source.ts';
import type { RequestContext } from '../request.ts';

interface Dependencies {
  readonly admission: Admission;
  readonly metadata: MetadataSource;
  readonly controller: ControllerGateway;
  readonly clock: Clock;
}

/** A queue has the ACLs of the group of its name. This also checks the name and the feature level. */
export function authorizeQueue(
  { admission, metadata }: Dependencies,
  context: RequestContext,
  operation: Operation,
  name: string,
): void {
  checkClientName('queue name', name, 1);
  admission.authorize(context, operation, { kind: 'group', name });
  requireFeature(metadata.image.featureLevel, 'queues');
}

/** Confirms a miss with the controller, since another broker may just have created the queue. */
export async function findQueue(
  dependencies: Dependencies,
  context: RequestContext,
  name: string,
): Promise<QueueImage> {
  const { metadata } = dependencies;
  if (!metadata.image.queues.has(name)) await waitForLatestMetadata(dependencies, context);
  return requireQueue(metadata.image, name);
}

export function requireQueue(image: MetadataImage, name: string): QueueImage {
  const queue = image.queues.get(name);
  if (queue !== undefined) return queue;
  throw new HighwaterError('UNKNOWN_QUEUE', `queue "${name}" does not exist`, {
    facts: { queue: name },
  });
}
