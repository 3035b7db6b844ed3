/**
 * Decides what a principal may do, from its roles and the ACLs in this node's metadata.
 *
 * Invariant (rule acls-are-enforced): no request takes effect, or reveals a name, that the ACLs applied
 * here forbid. A node that is cut off keeps its last ACLs. One that has no metadata yet cannot know what
 * they deny, so it rejects requests with a retriable error.
 */

import { emptyImage, type MetadataImage } from '../../proto/metadata/image.ts';
import { isReservedTopicName } from '../../proto/metadata/topic-name.ts';
import {
  type Acl,
  type AclOperation,
  clusterResourceName,
  type ResourceType,
} from '../../proto/model/access/acls.ts';
import { isSummarySubject, parseGroupSubject } from '../../proto/model/cluster/event-subjects.ts';
import type { ErrorCode, ErrorDetails } from '../../proto/model/errors.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import type { AuditLog } from './audit-log.ts';
import type { Principal } from './authenticator.ts';
import { AclIndex, indexOfAcls } from './core/acl-index.ts';

export type Operation = Exclude<AclOperation, 'all'>;

export type Resource =
  | { readonly kind: 'cluster' }
  | { readonly kind: Exclude<ResourceType, 'cluster'>; readonly name: string };

/** The error for a rejected operation. */
interface Denial {
  readonly code: ErrorCode;
  readonly message: string;
  readonly details: ErrorDetails;
}

interface AclWatch {
  readonly principal: Principal;
  readonly change: 'granted' | 'revoked';
  readonly listener: () => void;
}

/** The errors that clients of each resource type retry, possibly on another broker. */
const notLoadedCodes = {
  topic: 'LEADER_NOT_AVAILABLE',
  cluster: 'CONTROLLER_NOT_AVAILABLE',
  group: 'NOT_COORDINATOR',
  'transactional-id': 'NOT_COORDINATOR',
  lock: 'NOT_COORDINATOR',
} as const;

export class Authorizer {
  readonly #image: () => MetadataImage;
  readonly #audit: AuditLog;
  readonly #watches = new Set<AclWatch>();
  #indexed = { acls: emptyImage.acls, index: new AclIndex([]) };
  /** The ACLs as of the last `notifyWatchers`. */
  #notified = emptyImage.acls;

  /** `image` must return `emptyImage` until the node has caught up with the metadata. */
  constructor(image: () => MetadataImage, audit: AuditLog) {
    this.#image = image;
    this.#audit = audit;
  }

  allows(principal: Principal, operation: Operation, resource: Resource): boolean {
    if (principal.isSuperUser === true) return true;
    const index = this.#index();
    // Monitoring must work while a node waits for a quorum, so roles alone may describe the cluster.
    if (resource.kind === 'cluster')
      return (
        (this.#isLoaded || operation === 'describe') &&
        index.allows(principal, operation, 'cluster', clusterResourceName)
      );
    if (!this.#isLoaded || !index.allows(principal, operation, resource.kind, resource.name))
      return false;
    // Internal topics hold the state of every group, transaction and lock, so `*` must not open them.
    const readsInternal =
      operation === 'read' && resource.kind === 'topic' && isReservedTopicName(resource.name);
    return (
      !readsInternal || index.allows(principal, 'cluster-action', 'cluster', clusterResourceName)
    );
  }

  /** Whether the operation is allowed on at least one resource of this type. */
  allowsAny(principal: Principal, operation: Operation, type: ResourceType): boolean {
    return (
      principal.isSuperUser === true ||
      (this.#isLoaded && this.#index().allowsAny(principal, operation, type))
    );
  }

  /** Whether the operation is allowed on every resource of this type, whatever its name. */
  allowsAll(principal: Principal, operation: Operation, type: ResourceType): boolean {
    return (
      principal.isSuperUser === true ||
      (this.#isLoaded && this.#index().allowsAll(principal, operation, type))
    );
  }

  /** Whether a cluster event names only topics and groups that the principal may describe. */
  maySeeEvent(
    principal: Principal,
    { kind, subject }: { readonly kind: string; readonly subject: string },
  ): boolean {
    if (principal.isSuperUser === true) return true;
    if (isSummarySubject(subject)) return this.allowsAll(principal, 'describe', 'topic');
    const group = parseGroupSubject(subject);
    if (group !== undefined)
      return this.allows(principal, 'describe', { kind: 'group', name: group });
    const [name = '', partition] = subject.split('/');
    const isAboutTopic =
      partition !== undefined || kind.startsWith('topic-') || kind === 'partitions-added';
    return !isAboutTopic || this.allows(principal, 'describe', { kind: 'topic', name });
  }

  /**
   * Audits an operation that `allows` has rejected, and returns the error for the client. `alias`
   * replaces the resource's name in the message, for a client that must not learn it.
   */
  deny(principal: Principal, operation: Operation, resource: Resource, alias?: string): Denial {
    const resourceType = resource.kind;
    if (!this.#isLoaded)
      return {
        code: notLoadedCodes[resourceType],
        message: 'this node has not loaded the ACLs yet',
        details: {},
      };
    const resourceName =
      resource.kind === 'cluster'
        ? clusterResourceName
        : resource.name.slice(0, limits.maxClientIdBytes);
    this.#audit.denial(principal, { operation, resourceType, resourceName });
    const shown = alias ?? resourceName;
    const target =
      resourceType === 'cluster' ? 'the cluster' : `${resourceType} ${JSON.stringify(shown)}`;
    return {
      code: 'PERMISSION_DENIED',
      message: `principal "${principal.name}" is not authorized: it needs the ${operation} permission on ${target}`,
      details: {
        principal: principal.name,
        operation,
        resourceType,
        ...(resourceType === 'topic' && { topic: shown }),
      },
    };
  }

  /** Calls `listener` whenever the principal may have gained or lost a right. Returns a function that unsubscribes. */
  watch(principal: Principal, change: AclWatch['change'], listener: () => void): () => void {
    const watch = { principal, change, listener };
    if (principal.isSuperUser !== true) this.#watches.add(watch);
    return () => this.#watches.delete(watch);
  }

  /** Call this after each metadata change, before anything is served from it. */
  notifyWatchers(): void {
    const { acls } = this.#image();
    if (acls === this.#notified) return;
    const granted: Acl[] = [];
    const revoked: Acl[] = [];
    for (const { before, after } of acls.changesSince(this.#notified)) {
      const acl = before ?? after;
      // A snapshot replaces ACLs with equal copies.
      if (acl === undefined || (before !== undefined && after !== undefined)) continue;
      const isGrant = (acl.permission === 'allow') === (after !== undefined);
      (isGrant ? granted : revoked).push(acl);
    }
    this.#notified = acls;
    const changes = { granted: new AclIndex(granted), revoked: new AclIndex(revoked) };
    for (const { principal, change, listener } of this.#watches)
      if (changes[change].concerns(principal)) listener();
  }

  get #isLoaded(): boolean {
    return this.#image() !== emptyImage;
  }

  #index(): AclIndex {
    const { acls } = this.#image();
    if (acls !== this.#indexed.acls) this.#indexed = { acls, index: indexOfAcls(acls) };
    return this.#indexed.index;
  }
}
