import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { PersistentMap } from '../../../proto/metadata/persistent-map.ts';
import { stateHeapBytes } from '../../../proto/metadata/state-pool.ts';
import { type Acl, type AclFilter, matchesFilter } from '../../../proto/model/access/acls.ts';
import type { UserInfo } from '../../../proto/model/access/users.ts';
import type { StateUsage } from '../../../proto/model/limits/client-state.ts';
import type { Quota, RequestUsage } from '../../../proto/model/limits/quotas.ts';
import type { AccessControl } from '../../security/access-control.ts';
import type { Operation } from '../../security/authorizer.ts';
import type { Admission } from '../admission.ts';
import { nextTurn, type RequestContext } from '../request.ts';
import type { AdminApi } from './admin-api.ts';

interface AccessApiOptions {
  readonly admission: Admission;
  readonly access: Pick<AccessControl, 'isEnforced'>;
  readonly admin: AdminApi;
}

const maxUsageEntries = 2_000;

/**
 * Queries ACLs, users and quotas. Results include every change that was committed before the
 * request. The changes themselves are made with `AdminApi.change`.
 */
export class AccessApi {
  readonly #options: AccessApiOptions;

  constructor(options: AccessApiOptions) {
    this.#options = options;
  }

  /** False if this broker does not require authentication, so that ACLs have no effect. */
  get isEnforced(): boolean {
    return this.#options.access.isEnforced;
  }

  /** ACLs contain names, so only a client that may change them sees those of resources hidden from it. */
  async listAcls(
    context: RequestContext,
    filter: AclFilter,
  ): Promise<{ acls: Acl[]; isEnforced: boolean }> {
    const { admission } = this.#options;
    const { acls } = await this.#latestImage(context, 'describe');
    const seesAll = admission.allows(context, 'alter', { kind: 'cluster' });
    const isVisible = ({ resourceType: kind, resourceName: name }: Acl): boolean =>
      seesAll || kind === 'cluster' || admission.allows(context, 'describe', { kind, name });
    return {
      acls: sortedValues(acls).filter((acl) => matchesFilter(acl, filter) && isVisible(acl)),
      isEnforced: this.isEnforced,
    };
  }

  /** Deletes the ACLs that match any filter in one change. Returns each under the first filter that it matches. */
  async deleteAcls(
    context: RequestContext,
    filters: readonly ((acl: Acl) => boolean)[],
  ): Promise<Acl[][]> {
    const remaining = new Set(sortedValues((await this.#latestImage(context, 'alter')).acls));
    const matches: Acl[][] = [];
    for (const filter of filters) {
      const matched = [...remaining].filter(filter);
      for (const acl of matched) remaining.delete(acl);
      matches.push(matched);
      if (context.lane.mustYield(remaining.size)) await nextTurn(context);
    }
    await this.#options.admin.change(context, 'alterAcls', {
      requestId: '',
      add: [],
      remove: matches.flat(),
    });
    return matches;
  }

  async listUsers(context: RequestContext): Promise<UserInfo[]> {
    const { users } = await this.#latestImage(context, 'describe');
    return sortedValues(users).map(({ name, credentials }) => ({
      name,
      credentials: credentials.map(({ mechanism, iterations }) => ({ mechanism, iterations })),
    }));
  }

  async listQuotas(context: RequestContext): Promise<Quota[]> {
    return sortedValues((await this.#latestImage(context, 'describe-configs')).quotas);
  }

  /** Returns each principal's usage on this broker. A long list omits those furthest from their limits. */
  async describeUsage(
    context: RequestContext,
  ): Promise<{ state: StateUsage[]; requests: RequestUsage[]; stateHeapBytes: number }> {
    const image = await this.#latestImage(context, 'describe-configs');
    const state = this.#options.admission.statePools.usage().slice(0, maxUsageEntries);
    const requests = this.#options.admission.quotas.usage(maxUsageEntries);
    return { state, requests, stateHeapBytes: stateHeapBytes(image) };
  }

  async #latestImage(context: RequestContext, operation: Operation): Promise<MetadataImage> {
    const image = await this.#options.admin.latestImage(context, operation);
    // One confirmation by the controllers wakes many requests.
    await context.lane.yield();
    return image;
  }
}

function sortedValues<Value>(map: PersistentMap<string, Value>): Value[] {
  return map
    .entries()
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([, value]) => value);
}
