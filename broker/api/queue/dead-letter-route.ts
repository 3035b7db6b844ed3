/**
 * Authorizes a queue's dead-letter route: the topics that brokers copy dead records from, and the one
 * that they copy them to. Whoever last set either end owns the route.
 *
 * Invariant (rule dead-letters-need-permission): a broker copies a record only while the owner may make
 * that copy itself.
 */

import type { QueueImage } from '../../../proto/metadata/image.ts';
import { validateName } from '../../../proto/model/access/acls.ts';
import type { RouteOwner } from '../../../proto/model/access/users.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { readQueueSettings } from '../../../proto/model/settings/queue-settings.ts';
import type { Admission } from '../admission.ts';
import type { RequestContext } from '../request.ts';

/**
 * Throws unless the client may set the route in `config`. Returns the route's new owner, or undefined
 * if `config` sets no dead-letter topic.
 */
export function claimRoute(
  admission: Admission,
  context: RequestContext,
  config: QueueImage['config'],
  namedOwner: RouteOwner | undefined,
): RouteOwner | undefined {
  const { topics, deadLetter } = readQueueSettings(config);
  for (const name of topics) admission.authorize(context, 'read', { kind: 'topic', name });
  if (deadLetter === undefined) return undefined;
  admission.authorize(context, 'write', { kind: 'topic', name: deadLetter });
  if (topics.length === 0)
    admission.authorizeAllTopics(context, 'read', "list the queue's topics in queue.topics");
  const { name, source = '', host, onBehalfOf } = namedOwner ?? context.principal;
  const owner = { name, source, host, onBehalfOf };
  if (namedOwner === undefined) return owner;
  // Whoever may alter the cluster can grant any right anyway.
  admission.authorize(context, 'alter', { kind: 'cluster' });
  // This is the rule for users' names. A stricter one would let a single user make a restore fail.
  for (const [field, value] of Object.entries(owner)) {
    const problem = value ? validateName(`route owner's ${field}`, value) : undefined;
    if (problem !== undefined) throw new HighwaterError('INVALID_REQUEST', problem);
  }
  return owner;
}

/** Explains why dead records of the `sources` may not be copied now, or returns undefined. */
export function routeBlockedReason(
  admission: Admission,
  queue: QueueImage,
  sources: readonly string[],
): string | undefined {
  const { deadLetter } = queue.settings;
  if (deadLetter === undefined) return undefined;
  const { routeOwner: owner = { name: '', source: '', host: '' } } = queue;
  const needs = [['write', deadLetter] as const, ...sources.map((name) => ['read', name] as const)];
  const missing = admission
    .resolve(owner)
    .map((caller) =>
      needs.find(
        ([operation, name]) => !admission.allows(caller, operation, { kind: 'topic', name }),
      ),
    );
  if (missing.includes(undefined)) return undefined;
  const [first] = missing;
  const problem =
    first === undefined
      ? 'no longer exists'
      : `lacks the ${first[0]} permission on topic "${first[1]}"`;
  return `principal "${owner.name}" owns the dead-letter route of queue "${queue.name}", but ${problem}; restore its rights, or take over the route by setting the dead-letter topic again`;
}
