/** Manages ACLs, users and quotas. */

import type { AlterUserRequest } from '../../proto/generated/highwater/v1/access.ts';
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { rulesOfRole, validRoles } from '../../proto/metadata/roles.ts';
import {
  type Acl,
  type AclOperation,
  type AclRule,
  clusterResourceName,
  operationsByResourceType,
  parseNamePattern,
  type ResourceType,
} from '../../proto/model/access/acls.ts';
import { scramMechanisms, type UserInfo } from '../../proto/model/access/users.ts';
import type { StateUsage } from '../../proto/model/limits/client-state.ts';
import {
  type Quota,
  type QuotaLimits,
  quotaLimitNames,
  type RequestUsage,
} from '../../proto/model/limits/quotas.ts';
import { stateHeapSetting } from '../../proto/model/settings/broker-settings.ts';
import { credentialsForPassword } from '../../proto/security/scram-credentials.ts';
import type { AdminCalls, RequestOptions } from '../context/admin-calls.ts';
import {
  invalidRequest,
  rejectUnknownOptions,
  validateChoice,
  validateList,
  validateOptions,
} from '../validation.ts';

/**
 * Describes ACLs for one principal: either `operations` on exactly one resource, or a `role`. A name
 * that ends in `*` is a prefix.
 */
export interface AclSpec {
  /** `User:NAME`, or `User:*` for every authenticated client. */
  readonly principal: string;
  /** The operations, which must apply to the type of the resource. */
  readonly operations?: readonly AclOperation[] | undefined;
  /** A topic name or prefix. */
  readonly topic?: string | undefined;
  /** A consumer group name or prefix. */
  readonly group?: string | undefined;
  /** A transactional ID or prefix. */
  readonly transactionalId?: string | undefined;
  /** A lock name or prefix. */
  readonly lock?: string | undefined;
  /** Selects the cluster itself. */
  readonly cluster?: boolean | undefined;
  /** Shorthand for the ACLs of a role from the tokens file, such as `consume:topic:shop.*`. */
  readonly role?: string | undefined;
  /** The client's IP address. @defaultValue '*' */
  readonly host?: string | undefined;
}

/** Selects ACLs. An absent field matches all. */
export interface AclQuery {
  /** Matches exactly, so `User:shop` does not select the ACLs of `User:*`. */
  readonly principal?: string | undefined;
  /** The type of resource. */
  readonly resourceType?: ResourceType | undefined;
  /** Selects the ACLs that apply to this resource name, including prefixes and `*`. */
  readonly appliesTo?: string | undefined;
}

/**
 * Access control lists, available as `client.admin.acls`. Each change is atomic, and reaches every
 * broker within moments. It resolves to the number of ACLs that it added or removed.
 *
 * @example
 * ```ts
 * await client.admin.acls.grant({ principal: 'User:shop', topic: 'shop.*', operations: ['write'] });
 * ```
 */
export interface AclAdmin {
  /** Allows operations, unless another ACL denies them. */
  grant(specs: AclSpec | readonly AclSpec[], options?: RequestOptions): Promise<number>;
  /** Forbids operations, whatever other ACLs and roles allow. */
  deny(specs: AclSpec | readonly AclSpec[], options?: RequestOptions): Promise<number>;
  /** Undoes `grant` with the same arguments. Broader grants and all denials remain. */
  revoke(specs: AclSpec | readonly AclSpec[], options?: RequestOptions): Promise<number>;
  /** Adds and removes exact entries, such as those from `list`. Use it to lift a denial. */
  alter(
    changes: { readonly add?: readonly Acl[]; readonly remove?: readonly Acl[] },
    options?: RequestOptions,
  ): Promise<number>;
  /** Lists ACLs, sorted by principal and resource. */
  list(query?: AclQuery, options?: RequestOptions): Promise<readonly Acl[]>;
  /** False if the responding broker does not require authentication, and so allows everything. */
  areEnforced(options?: RequestOptions): Promise<boolean>;
}

/** Users that sign in with a password, available as `client.admin.users`. */
export interface UserAdmin {
  /** Creates a user or changes its password. Only salted hashes of the password leave this process. */
  set(
    name: string,
    credentials: { readonly password: string },
    options?: RequestOptions,
  ): Promise<void>;
  /**
   * Deletes a user. Its ACLs and quota remain, and apply to a later user of the same name.
   *
   * @throws `UNKNOWN_USER` if the user does not exist.
   */
  delete(name: string, options?: RequestOptions): Promise<void>;
  /** Lists the users, sorted by name. The super-user and the tokens file are not included. */
  list(options?: RequestOptions): Promise<readonly UserInfo[]>;
}

/** Limits per principal and broker, available as `client.admin.quotas`. */
export interface QuotaAdmin {
  /** Changes the given limits of `User:NAME`, or the defaults with `User:*`. A limit of 0 is removed. */
  set(principal: string, quota: QuotaLimits, options?: RequestOptions): Promise<void>;
  /** Removes all limits of a principal, so that the defaults apply to it. */
  delete(principal: string, options?: RequestOptions): Promise<void>;
  /** Lists the quotas, sorted by principal. */
  list(options?: RequestOptions): Promise<readonly Quota[]>;
  /** Reports what the principals use on one broker. */
  usage(nodeId: number, options?: RequestOptions): Promise<QuotaUsage>;
  /** Returns `state.heap.bytes`, the heap size from which all limits on state are derived. */
  capacity(options?: RequestOptions): Promise<number>;
  /** Sets `state.heap.bytes`. Give every broker a heap of this size first. */
  setCapacity(heapBytes: number, options?: RequestOptions): Promise<void>;
}

/** What the principals use on one broker. */
export interface QuotaUsage {
  /** The 2,000 entries that are closest to their limits, fullest first. */
  readonly state: readonly StateUsage[];
  /** The request time and connections of the 2,000 busiest principals, busiest first. */
  readonly requests: readonly RequestUsage[];
}

export function createAclAdmin(calls: AdminCalls): AclAdmin {
  const alter: AclAdmin['alter'] = async (changes, options) => {
    rejectUnknownOptions(
      validateOptions(changes, 'changes'),
      { add: true, remove: true },
      'changes',
    );
    const { add = [], remove = [] } = changes;
    const request = { requestId: calls.requestId(), add, remove };
    return (await calls.change(adminService.alterAcls, request, options)).changed;
  };
  return {
    alter,
    grant: async (specs, options) => alter({ add: expandAcls(specs, 'allow') }, options),
    deny: async (specs, options) => alter({ add: expandAcls(specs, 'deny') }, options),
    revoke: async (specs, options) => alter({ remove: expandAcls(specs, 'allow') }, options),
    async list(query = {}, options = {}) {
      rejectUnknownOptions(
        validateOptions(query, 'query'),
        { principal: true, resourceType: true, appliesTo: true },
        'query',
      );
      // The controllers have validated the entries.
      return (await calls.call(adminService.listAcls, query, options)).acls as readonly Acl[];
    },
    areEnforced: async (options) =>
      (await calls.call(adminService.listAcls, { principal: '' }, options)).isEnforced,
  };
}

export function createUserAdmin(calls: AdminCalls): UserAdmin {
  const alter = async (
    change: Omit<AlterUserRequest, 'requestId'>,
    options?: RequestOptions,
  ): Promise<void> => {
    validateText(change.name, 'user name');
    await calls.change(
      adminService.alterUser,
      { ...change, requestId: calls.requestId() },
      options,
    );
  };
  return {
    async set(name, credentials, options) {
      // Not `validateOptions`, whose error would quote a password that was passed by itself.
      const { password } = { ...credentials };
      await alter(
        { name, set: await credentialsForPassword(validateText(password, 'password')), remove: [] },
        options,
      );
    },
    delete: (name, options) =>
      alter({ name, set: [], remove: Object.keys(scramMechanisms) }, options),
    list: async (options) => (await calls.call(adminService.listUsers, {}, options)).users,
  };
}

const noLimits = {
  produceBytesPerSecond: 0,
  fetchBytesPerSecond: 0,
  connections: 0,
  requestPercentage: 0,
  statePercentage: 0,
};

export function createQuotaAdmin(calls: AdminCalls): QuotaAdmin {
  const set: QuotaAdmin['set'] = async (principal, quota, options) => {
    validateText(principal, 'principal');
    rejectUnknownOptions(validateOptions(quota, 'quota'), noLimits, 'quota');
    for (const name of quotaLimitNames) {
      const { [name]: value = 0 } = quota;
      const isWhole = name !== 'requestPercentage';
      if (!(isWhole ? Number.isSafeInteger(value) : Number.isFinite(value)) || value < 0)
        throw invalidRequest(
          `${name} ${value}: expected a ${isWhole ? 'whole ' : ''}number from 0`,
        );
    }
    await calls.change(
      adminService.alterQuota,
      { ...quota, principal, requestId: calls.requestId(), validateOnly: false },
      options,
    );
  };
  return {
    set,
    delete: (principal, options) => set(principal, noLimits, options),
    list: async (options) => (await calls.call(adminService.listQuotas, {}, options)).quotas,
    async usage(nodeId, options) {
      const { state, requests } = await calls.callBroker(
        nodeId,
        adminService.describeQuotaUsage,
        {},
        options,
      );
      return { state, requests };
    },
    capacity: async (options) =>
      (await calls.call(adminService.describeQuotaUsage, {}, options)).stateHeapBytes,
    async setCapacity(heapBytes, options) {
      const change = { set: new Map([[stateHeapSetting, String(heapBytes)]]), reset: [] };
      await calls.change(
        adminService.alterBroker,
        { ...change, requestId: calls.requestId() },
        options,
      );
    },
  };
}

const specFields = {
  principal: true,
  operations: true,
  topic: true,
  group: true,
  transactionalId: true,
  lock: true,
  cluster: true,
  role: true,
  host: true,
};

/** Returns the entries that the specs stand for, or throws INVALID_REQUEST. */
export function expandAcls(
  specs: AclSpec | readonly AclSpec[],
  permission: Acl['permission'],
): Acl[] {
  return [specs].flat().flatMap((spec) => {
    rejectUnknownOptions(validateOptions(spec, 'ACL'), specFields, 'ACL');
    const client = {
      principal: validateText(spec.principal, 'principal'),
      host: validateText(spec.host ?? '*', 'host'),
    };
    return rulesOf(spec, permission).map((rule) => ({ ...client, ...rule }));
  });
}

function rulesOf(spec: AclSpec, permission: Acl['permission']): AclRule[] {
  const { role, operations = [] } = spec;
  validateList(operations, 'operations');
  const names = [
    ['topic', spec.topic],
    ['group', spec.group],
    ['transactional-id', spec.transactionalId],
    ['lock', spec.lock],
    ['cluster', spec.cluster === true ? clusterResourceName : undefined],
  ] as const;
  const [resource, another] = names.filter(([, name]) => name !== undefined);
  if (role !== undefined && resource === undefined && operations.length === 0) {
    // That would also deny describing the cluster and the resources, which every role includes.
    if (permission === 'deny')
      throw invalidRequest('a role cannot be denied; name the operations instead');
    const rules = rulesOfRole(role);
    if (rules === undefined)
      throw invalidRequest(`unknown role "${role}"; valid roles are ${validRoles}`);
    return rules;
  }
  if (
    role !== undefined ||
    resource === undefined ||
    another !== undefined ||
    operations.length === 0
  )
    throw invalidRequest(
      'an ACL needs either a role, or operations and exactly one topic, group, transactional ID, lock or the cluster',
    );
  const [resourceType, name] = resource;
  return operations.map((operation) => ({
    permission,
    operation: validateChoice(
      operation,
      [...operationsByResourceType[resourceType], 'all'],
      `${resourceType} operation`,
    ),
    resourceType,
    ...parseNamePattern(validateText(name, resourceType)),
  }));
}

function validateText(value: unknown, label: string): string {
  if (typeof value === 'string' && value !== '') return value;
  throw invalidRequest(`${label}: expected a non-empty string`);
}
