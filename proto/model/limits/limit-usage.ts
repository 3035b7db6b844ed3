/**
 * How the owner of a resource reports its use. Health, the metrics, the alerts and the web console
 * all derive from these reports, so a new limit needs only a `limitUsage` method, called from
 * `NodeLifecycle` or `BrokerRole`.
 */

export interface LimitUsage {
  /** The limit's name in the metrics, such as `connections`. */
  readonly limit: string;
  /** Who is refused at the limit. Only the cluster or a node makes the cluster degraded. */
  readonly scope: 'cluster' | 'node' | 'principal' | 'address' | 'queue';
  /** The name of the principal, address or queue. */
  readonly name?: string;
  /** The words that follow "its limit of 100" in a message, such as `client connections`. */
  readonly unit: string;
  readonly used: number;
  readonly max: number;
  /** Overrides the judgement by `used` and `max`. */
  readonly state?: 'near' | 'reached' | undefined;
  /** The fix, in the imperative and without names that need a permission to see. */
  readonly fix: string;
}

/** One sentence per limit. Problems make the cluster degraded, and warnings do not. */
export interface LimitFindings {
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
}

const nearRatio = 0.8;
/** An identity provider can supply any number of principals. */
const maxFindings = 20;

/** From 0 to 1, which means that the limit is reached. */
export function limitRatio({ used, max, state }: LimitUsage): number {
  return state === 'reached' || used >= max ? 1 : used / max;
}

/** Describes the limits that are near or reached, the fullest first. Undefined if there are none. */
export function limitFindings(
  nodeId: number,
  usage: readonly LimitUsage[],
  { hideNames }: { readonly hideNames: boolean },
): LimitFindings | undefined {
  const found = usage
    .filter((entry) => entry.state !== undefined || limitRatio(entry) >= nearRatio)
    .sort((a, b) => limitRatio(b) - limitRatio(a));
  if (found.length === 0) return undefined;
  const describeAll = (entries: readonly LimitUsage[]): string[] =>
    entries.slice(0, maxFindings).map((entry) => describe(nodeId, entry, hideNames));
  return {
    problems: describeAll(found.filter(isProblem)),
    warnings: describeAll(found.filter((entry) => !isProblem(entry))).map(
      (text) => `Warning: ${text}`,
    ),
  };
}

function isProblem(entry: LimitUsage): boolean {
  return (entry.scope === 'cluster' || entry.scope === 'node') && limitRatio(entry) === 1;
}

/** Rounds the use down to a tenth, so that a watcher is not told of every small change. */
function describe(nodeId: number, entry: LimitUsage, hideNames: boolean): string {
  const { scope, name, unit, max, fix } = entry;
  const named = (noun: string): string =>
    hideNames
      ? `A ${noun.toLowerCase()} on broker ${nodeId}`
      : `${noun} "${name}" on broker ${nodeId}`;
  const subject = {
    cluster: 'The cluster',
    node: `Node ${nodeId}`,
    principal: named('Principal'),
    address: named('Client address'),
    queue: named('Queue'),
  }[scope];
  const tenths = Math.floor(limitRatio(entry) * 10);
  const share = tenths === 0 ? 'is using up' : `has used ${tenths * 10}% of`;
  return `${subject} ${tenths === 10 ? 'has reached' : share} its limit of ${max} ${unit}. To fix this, ${fix}.`;
}
