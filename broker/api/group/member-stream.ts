/**
 * Connects one group member's stream to its coordinator.
 *
 * At most one assignment is buffered for a member that is not reading. Each assignment is complete,
 * so a newer one replaces it. Heartbeats get no response in the meantime.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { MetadataSource } from '../../cluster/metadata-source.ts';
import type { Subscriber } from '../../coordinator/group/core/group-state.ts';
import type { JoinRequest } from '../../coordinator/group/core/membership.ts';
import type { GroupCoordinator } from '../../coordinator/group/group-coordinator.ts';
import type { GroupCoordinators } from '../../coordinator/group/group-coordinators.ts';
import type { MemberConnection } from '../../coordinator/group/member-sessions.ts';
import { checkClientName } from '../admission.ts';
import type { ClientStream, RequestContext, StreamSession } from '../request.ts';
import {
  type AssignedPartitions,
  groupKeysByTopic,
  type TopicPartitions,
  toPartitionKeys,
} from './topic-partitions.ts';

export type MemberRequest =
  | { readonly kind: 'join'; readonly group: string; readonly join: JoinRequest }
  | OwnedPartitions
  | { readonly kind: 'heartbeat'; readonly roundTripMs?: number }
  | { readonly kind: 'leave' };

/** The partitions that the member owns after applying the assignment of `generation`. */
interface OwnedPartitions {
  readonly kind: 'owned';
  readonly generation: number;
  readonly partitions: readonly TopicPartitions[];
}

export type MemberResponse =
  | {
      readonly kind: 'assignment';
      readonly generation: number;
      readonly partitions: readonly AssignedPartitions[];
    }
  | { readonly kind: 'heartbeat' };

export interface MemberStreamOptions extends Pick<MemberConnection, 'clientHost'> {
  readonly groupCoordinators: GroupCoordinators;
  readonly metadata: Pick<MetadataSource, 'image' | 'isStale'>;
  /** Throws unless the client may consume the named topics in this group. */
  authorize(group: string, topics: readonly string[]): void;
  readonly principal: string;
  readonly subscriber?: Subscriber | undefined;
}

interface Membership {
  readonly coordinator: GroupCoordinator;
  readonly group: string;
  readonly memberId: string;
  /** The latest ownership report. Each heartbeat retries it until the coordinator accepts it. */
  pendingReport?: OwnedPartitions | undefined;
  /** If set, only the coordinator may end the stream, because a clean end confirms the leave. */
  isLeaving: boolean;
}

export class MemberStream implements StreamSession<MemberRequest> {
  readonly #stream: ClientStream<MemberResponse>;
  readonly #options: MemberStreamOptions;
  #membership: Membership | undefined;
  #canSend = true;
  /** As the member last reported it. */
  #roundTripMs = 0;
  #bufferedAssignment: MemberResponse | undefined;
  readonly #connection: MemberConnection;

  constructor(stream: ClientStream<MemberResponse>, options: MemberStreamOptions) {
    this.#stream = stream;
    this.#options = options;
    this.#connection = {
      clientHost: options.clientHost,
      roundTripMs: () => this.#roundTripMs,
      assign: (generation, assigned) => {
        const partitions = groupKeysByTopic(
          this.#options.metadata.image,
          assigned.keys(),
          assigned,
        );
        const response = { kind: 'assignment', generation, partitions } as const;
        if (this.#canSend) this.#send(response);
        else this.#bufferedAssignment = response;
      },
      end: (error) => {
        this.#membership = undefined;
        if (error === undefined) this.#stream.end();
        else this.#stream.cancel(error);
      },
    };
  }

  onRequest(request: MemberRequest): void {
    if (request.kind === 'join') return this.#join(request.group, request.join);
    const membership = this.#membership;
    if (membership === undefined) return;
    const { coordinator, group, memberId } = membership;
    switch (request.kind) {
      case 'owned':
        membership.pendingReport = request;
        return this.#reportOwned(membership);
      case 'heartbeat':
        this.#roundTripMs = request.roundTripMs ?? 0;
        this.#reportOwned(membership);
        return coordinator.heartbeat(group, memberId, () => {
          if (this.#membership === membership && this.#canSend) this.#send({ kind: 'heartbeat' });
        });
      case 'leave':
        membership.isLeaving = true;
        return coordinator.leave(group, memberId);
    }
  }

  onDrain(): void {
    const buffered = this.#bufferedAssignment;
    this.#canSend = true;
    this.#bufferedAssignment = undefined;
    if (buffered !== undefined) this.#send(buffered);
  }

  onEnd(): void {
    if (this.#membership?.isLeaving !== true) this.#stream.end();
  }

  onClose(): void {
    const membership = this.#membership;
    this.#membership = undefined;
    membership?.coordinator.disconnected(membership.group, membership.memberId, this.#connection);
  }

  #join(group: string, request: JoinRequest): void {
    try {
      const { memberId, subscription } = request;
      this.#options.authorize(group, subscription.topics);
      this.#checkSameMember(group, memberId);
      checkClientName('member ID', memberId, 0);
      checkClientName('instance ID', request.instanceId, 0);
      checkClientName('client ID', request.clientId, 0);
      const coordinator = this.#options.groupCoordinators.of(group);
      const topics = [...new Set(subscription.topics)].sort();
      const subscriber = subscription.pattern === '' ? undefined : this.#options.subscriber;
      coordinator.join(
        group,
        { ...request, subscription: { ...subscription, topics, subscriber } },
        this.#connection,
        this.#options.principal,
      );
      this.#membership = { coordinator, group, memberId, isLeaving: false };
    } catch (error) {
      this.#stream.cancel(this.#redirectIfStale(HighwaterError.from(error)));
    }
  }

  /** Assignments carry no member ID, so two members on one stream would apply each other's. */
  #checkSameMember(group: string, memberId: string): void {
    const current = this.#membership;
    if (current === undefined || (current.group === group && current.memberId === memberId)) return;
    const message = `this stream belongs to member "${current.memberId}" of group "${current.group}"; open one stream per member`;
    throw new HighwaterError('INVALID_REQUEST', message);
  }

  /**
   * A member retries a busy or loading coordinator. If that one is cut off, it would do so forever.
   */
  #redirectIfStale(error: HighwaterError): HighwaterError {
    if (!error.retriable || !this.#options.metadata.isStale) return error;
    const message = `this broker has lost contact with the controllers, and ${error.message}`;
    return new HighwaterError('NOT_COORDINATOR', message, { cause: error });
  }

  #reportOwned(membership: Membership): void {
    const { coordinator, group, memberId, pendingReport } = membership;
    if (pendingReport === undefined) return;
    const { generation } = pendingReport;
    const partitions = toPartitionKeys(this.#options.metadata.image, pendingReport.partitions);
    if (coordinator.reportOwned(group, { memberId, generation, partitions }))
      membership.pendingReport = undefined;
  }

  #send(response: MemberResponse): void {
    this.#canSend = this.#stream.send(response);
  }
}

/** Undefined for a client that may see every topic, whatever the ACLs say. */
export function subscriberOf({ principal }: RequestContext): Subscriber | undefined {
  const { name, host, roles, isSuperUser } = principal;
  return isSuperUser ? undefined : { name, host, roles: roles.map(({ text }) => text) };
}
