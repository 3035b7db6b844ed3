/** DescribeClientQuotas and AlterClientQuotas. Only users have quotas, because a client chooses its own client ID. */

import {
  alterClientQuotasApi,
  describeClientQuotasApi,
} from '../../../../proto/kafka/messages/security.ts';
import type { RequestOf } from '../../../../proto/kafka/schema.ts';
import { principalPrefix } from '../../../../proto/model/access/acls.ts';
import type { Quota, QuotaLimits } from '../../../../proto/model/limits/quotas.ts';
import type { BrokerApi } from '../../../api/broker-api.ts';
import { clusterError } from '../errors.ts';
import type { KafkaRouter } from '../router.ts';
import { invalidRequest, runItems } from './items.ts';

/** Kafka has no limit on the connections or state of a user, so those keys are Highwater's own. */
const limitsByKey = new Map<string, keyof QuotaLimits>([
  ['producer_byte_rate', 'produceBytesPerSecond'],
  ['consumer_byte_rate', 'fetchBytesPerSecond'],
  ['request_percentage', 'requestPercentage'],
  ['max_connections', 'connections'],
  ['state_percentage', 'statePercentage'],
]);

const matchTypes = { exact: 0, default: 1, any: 2 };

type Entry = RequestOf<typeof alterClientQuotasApi>['entries'][number];

export function registerQuotaAdmin(router: KafkaRouter, { access, admin }: BrokerApi): void {
  router.register(describeClientQuotasApi, {
    async handle(context, request) {
      const quotas = await access.listQuotas(context);
      return { entries: quotas.filter(toFilter(request)).map(toEntry) };
    },
    fail: clusterError,
  });

  router.register(alterClientQuotasApi, {
    handle: async (context, { entries, validateOnly }) => ({
      entries: await runItems(context, entries, {
        nameOf: ({ entity }) => JSON.stringify(entity),
        async run(entry) {
          await admin.change(context, 'alterQuota', {
            ...toQuota(entry),
            requestId: '',
            validateOnly,
          });
          return { entity: entry.entity };
        },
        fail: (error, { entity }) => ({ entity, ...clusterError(error) }),
      }),
    }),
    fail: (error, { entries }) => ({
      entries: entries.map(({ entity }) => ({ entity, ...clusterError(error) })),
    }),
  });
}

/** Kafka's default user has no name. */
function toPrincipal(user: string | null): string {
  return principalPrefix + (user ?? '*');
}

function toFilter({
  components,
  strict,
}: RequestOf<typeof describeClientQuotasApi>): (quota: Quota) => boolean {
  const [component] = components;
  if (component === undefined) return () => !strict;
  const { entityType, matchType, match } = component;
  if (
    !Object.values(matchTypes).includes(matchType) ||
    (matchType === matchTypes.exact) !== (match !== null)
  )
    throw invalidRequest('a quota filter must match an exact name, the default or any name');
  if (components.length > 1 || entityType !== 'user') return () => false;
  return ({ principal }) => matchType === matchTypes.any || principal === toPrincipal(match);
}

function toEntry(quota: Quota) {
  const user = quota.principal.slice(principalPrefix.length);
  const values = [...limitsByKey].flatMap(([key, name]) =>
    quota[name] === undefined ? [] : { key, value: quota[name] },
  );
  return { entity: [{ entityType: 'user', entityName: user === '*' ? null : user }], values };
}

function toQuota({ entity, ops }: Entry): Quota {
  const [user] = entity;
  if (entity.length > 1 || user?.entityType !== 'user')
    throw invalidRequest('quotas apply to users only, not to client IDs or IP addresses');
  const changes: Partial<Record<keyof QuotaLimits, number>> = {};
  for (const { key, value, remove } of ops) {
    const name = limitsByKey.get(key);
    if (name === undefined || name in changes)
      throw invalidRequest(
        `unknown or repeated quota "${key}"; expected ${[...limitsByKey.keys()].join(', ')}`,
      );
    const isWhole = name !== 'requestPercentage';
    if (!remove && !(value > 0 && (!isWhole || Number.isInteger(value))))
      throw invalidRequest(
        `invalid ${key} ${value}; expected a positive ${isWhole ? 'whole ' : ''}number`,
      );
    // Java's tools write "unlimited" as the largest 64-bit integer.
    changes[name] = remove ? 0 : Math.min(value, Number.MAX_SAFE_INTEGER);
  }
  return { principal: toPrincipal(user.entityName), ...changes };
}
