/** DescribeAcls, CreateAcls and DeleteAcls. Kafka has no code for locks, so its clients never see or delete their ACLs. */

import {
  createAclsApi,
  deleteAclsApi,
  describeAclsApi,
} from '../../../../proto/kafka/messages/security.ts';
import type { RequestOf } from '../../../../proto/kafka/schema.ts';
import { type Acl, type AclFilter, matchesFilter, parseAcl } from '../../../../proto/model/acls.ts';
import type { BrokerApi } from '../../../api/broker-api.ts';
import { clusterError, kafkaError } from '../errors.ts';
import { operationCodes } from '../operations.ts';
import type { KafkaRouter } from '../router.ts';

type Codes = Readonly<Record<string, number>>;

const resourceTypeCodes: Codes = { topic: 2, group: 3, cluster: 4, 'transactional-id': 5 };
const patternTypeCodes = { literal: 3, prefixed: 4 };
const permissionCodes = { deny: 2, allow: 3 };
/** In a filter, matches every value of an enum. */
const anyCode = 1;
/** As a filter's pattern type, selects every ACL that applies to the name. */
const matchCode = 2;

const securityDisabled = kafkaError(
  'SECURITY_DISABLED',
  'this broker does not require authentication, so ACLs have no effect; set super-user or tokens-file',
);

export function registerAclAdmin(router: KafkaRouter, { access, admin }: BrokerApi): void {
  router.register(describeAclsApi, {
    async handle(context, request) {
      if (!access.isEnforced) return securityDisabled;
      const { acls } = await access.listAcls(context, toFilter(request));
      return { resources: groupByResource(acls.filter(isKnownToKafka).map(toBinding)) };
    },
    fail: clusterError,
  });

  router.register(createAclsApi, {
    async handle(context, { creations }) {
      if (!access.isEnforced) return { results: creations.map(() => securityDisabled) };
      const parsed = creations.map(fromCreation);
      const add = parsed.filter((acl) => typeof acl !== 'string');
      await admin.change(context, 'alterAcls', { requestId: '', add, remove: [] });
      return {
        results: parsed.map((acl) =>
          typeof acl === 'string' ? kafkaError('INVALID_REQUEST', acl) : {},
        ),
      };
    },
    fail: (error, { creations }) => ({ results: creations.map(() => clusterError(error)) }),
  });

  router.register(deleteAclsApi, {
    async handle(context, { filters }) {
      if (!access.isEnforced) return { filterResults: filters.map(() => securityDisabled) };
      const deleted = await access.deleteAcls(
        context,
        filters
          .map(toFilter)
          .map((filter) => (acl) => isKnownToKafka(acl) && matchesFilter(acl, filter)),
      );
      return { filterResults: deleted.map((acls) => ({ matchingAcls: acls.map(toBinding) })) };
    },
    fail: (error, { filters }) => ({ filterResults: filters.map(() => clusterError(error)) }),
  });
}

function isKnownToKafka({ resourceType }: Acl): boolean {
  return resourceType in resourceTypeCodes;
}

/** An unknown code gets a name that is invalid in an ACL, and that matches nothing in a filter. */
function nameOf(codes: Codes, code: number): string {
  return Object.keys(codes).find((name) => codes[name] === code) ?? `code ${code}`;
}

function fromCreation(
  creation: RequestOf<typeof createAclsApi>['creations'][number],
): Acl | string {
  const { principal, host, resourceName } = creation;
  return parseAcl({
    principal,
    host,
    resourceName,
    resourceType: nameOf(resourceTypeCodes, creation.resourceType),
    patternType: nameOf(patternTypeCodes, creation.resourcePatternType),
    operation: nameOf(operationCodes, creation.operation),
    permission: nameOf(permissionCodes, creation.permissionType),
  });
}

function toFilter(filter: RequestOf<typeof describeAclsApi>): AclFilter {
  const select = (codes: Codes, code: number) =>
    code === anyCode ? undefined : nameOf(codes, code);
  const name = filter.resourceNameFilter ?? undefined;
  return {
    principal: filter.principalFilter ?? undefined,
    host: filter.hostFilter ?? undefined,
    resourceType: select(resourceTypeCodes, filter.resourceTypeFilter),
    operation: select(operationCodes, filter.operation),
    permission: select(permissionCodes, filter.permissionType),
    ...(filter.patternTypeFilter === matchCode
      ? { appliesTo: name }
      : { resourceName: name, patternType: select(patternTypeCodes, filter.patternTypeFilter) }),
  };
}

type Binding = ReturnType<typeof toBinding>;

function toBinding(acl: Acl) {
  const { principal, host, resourceName } = acl;
  return {
    principal,
    host,
    resourceName,
    resourceType: resourceTypeCodes[acl.resourceType] ?? 0,
    patternType: patternTypeCodes[acl.patternType],
    operation: operationCodes[acl.operation],
    permissionType: permissionCodes[acl.permission],
  };
}

function groupByResource(bindings: readonly Binding[]) {
  const resources = new Map<string, Binding & { acls: Binding[] }>();
  for (const binding of bindings) {
    const key = `${binding.resourceType} ${binding.patternType} ${binding.resourceName}`;
    const resource = resources.get(key) ?? { ...binding, acls: [] };
    resource.acls.push(binding);
    resources.set(key, resource);
  }
  return [...resources.values()];
}
