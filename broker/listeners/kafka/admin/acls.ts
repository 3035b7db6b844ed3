/** DescribeAcls, CreateAcls and DeleteAcls. Kafka has no code for locks, so its clients never see or delete their ACLs. */

import {
  anyCode,
  type Codes,
  fromCreation,
  nameOf,
  operationCodes,
  patternTypeCodes,
  permissionCodes,
  resourceTypeCodes,
} from '../../../../proto/kafka/acl-codes.ts';
import {
  createAclsApi,
  deleteAclsApi,
  describeAclsApi,
} from '../../../../proto/kafka/messages/security.ts';
import type { RequestOf } from '../../../../proto/kafka/schema.ts';
import { type Acl, type AclFilter, matchesFilter } from '../../../../proto/model/access/acls.ts';
import type { BrokerApi } from '../../../api/broker-api.ts';
import { clusterError, kafkaError } from '../errors.ts';
import type { KafkaRouter } from '../router.ts';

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
    resources.getOrInsert(key, { ...binding, acls: [] }).acls.push(binding);
  }
  return [...resources.values()];
}
