import type { Offset } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { FairQueue } from '../../../proto/runtime/concurrency.ts';
import { measurementDeadline } from '../../replication/lag-measurement.ts';
import type { Admission } from '../admission.ts';
import type {
  AdminChange,
  AdminChangeKind,
  AdminChangeResult,
  ControllerGateway,
  EventPage,
} from '../controller-gateway.ts';
import { checkNotInternal, type HostedPartitions } from '../hosted-partitions.ts';
import type { MetadataSource } from '../metadata-source.ts';
import {
  type ClientStream,
  type RequestContext,
  responseDeadline,
  type StreamSession,
} from '../request.ts';
import { type DeleteRecordsRequest, deleteRecords } from './delete-records.ts';
import {
  type ClusterDescription,
  describeCluster,
  describeTopic,
  type TopicDescription,
} from './descriptions.ts';
import { EventSession, type EventSubscription } from './event-session.ts';

export interface AdminApiOptions {
  readonly admission: Admission;
  readonly metadata: MetadataSource;
  readonly partitions: HostedPartitions;
  readonly controller: ControllerGateway;
  readonly clock: Clock;
  readonly isDiskFull: () => boolean;
}

/**
 * Administration through any broker. Metadata changes are authorized here and forwarded to the
 * active controller. Descriptions come from this broker's own metadata and replicas.
 */
export class AdminApi {
  readonly #options: AdminApiOptions;
  /**
   * A description holds a row per partition while it waits for the disk, so few may run at once.
   */
  readonly #descriptions = new FairQueue<string>();

  constructor(options: AdminApiOptions) {
    this.#options = options;
  }

  async change<Kind extends AdminChangeKind>(
    context: RequestContext,
    kind: Kind,
    request: AdminChange<Kind>,
  ): Promise<AdminChangeResult<Kind>> {
    this.#options.admission.authorize(context, 'admin', { kind: 'cluster' });
    // The controller cannot check this, because brokers create internal topics with the same
    // request.
    if (kind === 'createTopic') checkNotInternal((request as AdminChange<'createTopic'>).name);
    return this.#options.controller.change(kind, request, context);
  }

  /** Must be sent to the partition's leader. */
  async deleteRecords(
    context: RequestContext,
    request: DeleteRecordsRequest,
  ): Promise<{ logStartOffset: Offset }> {
    const { admission, partitions, clock } = this.#options;
    admission.authorize(context, 'admin', { kind: 'cluster' });
    checkNotInternal(request.topic);
    const deadlineMs = responseDeadline(context, clock);
    return deleteRecords(partitions, request, { clock, deadlineMs, signal: context.signal });
  }

  async describeTopic(context: RequestContext, name: string): Promise<TopicDescription> {
    const { admission, metadata, partitions, clock } = this.#options;
    admission.authorize(context, 'read', { kind: 'topic', name });
    const deadline = measurementDeadline(clock, context.deadlineMs - clock.now());
    return this.#descriptions.run(name, context, () =>
      describeTopic(metadata.image, partitions, name, deadline),
    );
  }

  describeCluster(context: RequestContext): ClusterDescription {
    this.#options.admission.authorize(context, 'read', { kind: 'cluster' });
    return describeCluster(this.#options.metadata, this.#options.isDiskFull());
  }

  /** Opens a stream of the controller's event journal. Each request on it replaces the query. */
  openEventSession(
    context: RequestContext,
    stream: ClientStream<EventPage>,
  ): StreamSession<EventSubscription> {
    this.#options.admission.authorize(context, 'read', { kind: 'cluster' });
    return new EventSession(stream, this.#options);
  }
}
