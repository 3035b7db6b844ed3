/** Authorizes, finds and changes a queue's entry in the cluster metadata. */

import { clusterSetting, type QueueImage, topicNamed } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Revision } from '../../../proto/model/offset.ts';
import { deadLetterCreationSetting } from '../../../proto/model/settings/broker-settings.ts';
import { readQueueSettings } from '../../../proto/model/settings/queue-settings.ts';
import { responseDeadline } from '../../../proto/runtime/clock.ts';
import type { AdminChange, QueueChangeKind } from '../../cluster/controller-gateway.ts';
import {
  requireLoaded,
  waitForLatestMetadata,
  waitForRevision,
} from '../../cluster/metadata-source.ts';
import { requireQueue } from '../../queue/queue-progress.ts';
import type { Operation } from '../../security/authorizer.ts';
import type { AdminApi } from '../admin/admin-api.ts';
import { type ApiDependencies, checkGroupName, scopeRequestId } from '../admission.ts';
import { type RequestContext } from '../request.ts';

/** A queue has the ACLs of the group of its name. This also checks the name. */
export function authorizeQueue(
  { admission, metadata }: ApiDependencies,
  context: RequestContext,
  operation: Operation,
  name: string,
): void {
  checkGroupName(name, 'queue name');
  admission.authorize(context, operation, { kind: 'group', name });
  requireLoaded(metadata.image);
}

/** Confirms a miss with the controller, since another broker may just have created the queue. */
export async function findQueue(
  dependencies: ApiDependencies,
  context: RequestContext,
  name: string,
): Promise<QueueImage> {
  const { metadata } = dependencies;
  if (!metadata.image.queues.has(name)) await waitForLatestMetadata(dependencies, context);
  return requireQueue(metadata.image, name);
}

/** Applies and audits an authorized change, and resolves once this broker's metadata shows it. */
export async function changeQueue<Kind extends QueueChangeKind>(
  dependencies: ApiDependencies,
  context: RequestContext,
  kind: Kind,
  request: AdminChange<Kind>,
): Promise<{ revision: Revision }> {
  const { admission, controller, clock } = dependencies;
  const owner = admission.ownerOf(context, request as Partial<AdminChange<'alterQueue'>>);
  const { revision } = await admission.audited(context, kind, request, () =>
    controller.change(kind, scopeRequestId(context, kind, { ...request, owner }), context),
  );
  await waitForRevision(dependencies, revision, responseDeadline(context, clock), context.signal);
  return { revision };
}

/** Creates a missing queue with the default settings. Kafka has no request that creates a share group. */
export async function ensureQueue(
  dependencies: ApiDependencies,
  context: RequestContext,
  name: string,
): Promise<void> {
  if (dependencies.metadata.image.queues.has(name)) return;
  await changeQueue(dependencies, context, 'alterQueue', {
    requestId: '',
    name,
    set: new Map(),
    reset: [],
    createIfMissing: true,
  });
}

/**
 * Creates the dead-letter topic that a change names, if it is missing and the cluster is set to do so.
 * It uses the client's permissions, and creates nothing for a change that would be rejected.
 */
export async function createDeadLetterTopic(
  dependencies: ApiDependencies & { readonly admin: AdminApi },
  context: RequestContext,
  change: AdminChange<'createQueue'> | AdminChange<'alterQueue'>,
): Promise<void> {
  const { admin, controller, metadata } = dependencies;
  const { deadLetter: name, topics } = readQueueSettings(
    'set' in change ? change.set : change.config,
  );
  if (name === undefined) return;
  await waitForLatestMetadata(dependencies, context);
  const { image } = metadata;
  if (clusterSetting(image, deadLetterCreationSetting) !== 'true' || topicNamed(image, name))
    return;
  const kind = 'set' in change ? 'alterQueue' : 'createQueue';
  await controller.change(kind, { ...change, requestId: '', validateOnly: true }, context);
  const config = new Map([['errors.deadletterqueue.group.enable', 'true']]);
  // Back up the dead letters if the jobs are backed up, because a restore treats a dead job as finished.
  const sources = [...topics, ...(image.queues.get(change.name)?.settings.topics ?? [])];
  if (sources.some((source) => topicNamed(image, source)?.settings.remoteStorage))
    config.set('remote.storage.enable', 'true');
  try {
    await admin.apply(context, 'createTopic', {
      name,
      partitions: 0,
      replicationFactor: 0,
      assignment: [],
      config,
      validateOnly: change.validateOnly ?? false,
    });
  } catch (caught) {
    if (HighwaterError.from(caught).code !== 'TOPIC_EXISTS') throw caught;
  }
}
