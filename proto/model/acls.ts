/** The vocabulary of access control lists. It is Kafka's, with locks as an extra resource type. */

/** The operations that apply to each type of resource. */
export const operationsByResourceType = {
  topic: [
    'read',
    'write',
    'create',
    'delete',
    'alter',
    'describe',
    'describe-configs',
    'alter-configs',
  ],
  group: ['read', 'delete', 'describe', 'describe-configs', 'alter-configs'],
  cluster: [
    'create',
    'alter',
    'describe',
    'cluster-action',
    'describe-configs',
    'alter-configs',
    'idempotent-write',
  ],
  'transactional-id': ['write', 'describe'],
  lock: ['write', 'delete', 'describe'],
} as const;

/** A type of resource that ACLs protect. */
export type ResourceType = keyof typeof operationsByResourceType;

/** An operation that an ACL allows or denies. `all` stands for every other one. */
export type AclOperation = (typeof operationsByResourceType)[ResourceType][number] | 'all';

/** The name of the only resource of type `cluster`. Kafka's tools expect this spelling. */
export const clusterResourceName = 'kafka-cluster';

/** A rule that allows or denies one operation to one principal. A denial overrides any allowance. */
export interface Acl {
  /** `User:NAME`, or `User:*` for every authenticated client. */
  readonly principal: string;
  /** The client's IP address, or `*` for any. */
  readonly host: string;
  readonly permission: 'allow' | 'deny';
  readonly operation: AclOperation;
  readonly resourceType: ResourceType;
  /** A name or a prefix, depending on `patternType`. The literal name `*` matches every name. */
  readonly resourceName: string;
  readonly patternType: 'literal' | 'prefixed';
}
