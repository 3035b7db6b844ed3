/** Applies the source's ACLs to this cluster: before a running mirror's records, and in a promotion. */

import { createHash } from 'node:crypto';
import { type Acl, aclKey } from '../../proto/model/access/acls.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type { Clusters } from './clusters.ts';
import {
  type AclChange,
  type AclPlan,
  isReceipt,
  planAcls,
  receipt,
  type SourceAcls,
  selectAcls,
} from './core/acls.ts';
import { isMirror, type LocalTopic, readMark } from './core/topics.ts';
import { readAcls, readTopics, requireAllAclsVisible } from './kafka-admin.ts';

const changesPerRequest = 250;
/** Between two reads of the source's ACLs, however many partitions wait for one. */
const pauseMs = 50;

/**
 * Holds back records until the ACLs that the source had when they were fetched are in force here
 * (rule mirrored-acls-never-widen).
 */
export class AclGate {
  /** The topics whose ACLs are copied. Add a topic before it is created. */
  mirrors: readonly string[] = [];
  readonly #clusters: Clusters;
  readonly #warn: (warning: string) => void;
  #idle: Promise<unknown> = Promise.resolve();
  /** A copy that has not read the source yet. */
  #next: Promise<void> | undefined;
  /** The topics and ACLs of the last complete copy. */
  #copied: string | undefined;

  constructor(clusters: Clusters, warn: (warning: string) => void) {
    this.#clusters = clusters;
    this.#warn = warn;
  }

  /** Resolves after a copy that began after this call. Callers share it. */
  pass(): Promise<void> {
    if (this.#next !== undefined) return this.#next;
    const pause = () => sleep(this.#clusters.clock, pauseMs);
    this.#next = this.#idle.then(() => {
      this.#next = undefined;
      return this.#copy();
    });
    this.#idle = this.#next.then(pause, pause);
    return this.#next;
  }

  /** Makes the next copy look at this cluster's ACLs even if the source's are unchanged. */
  recheck(): void {
    this.#copied = undefined;
  }

  async #copy(): Promise<void> {
    const { mirrors } = this;
    const summarize = (source: SourceAcls): string => JSON.stringify([mirrors, source]);
    if (summarize(await readAcls(this.#clusters.source)) === this.#copied) return;
    this.#copied = undefined;
    const { source, refusals, omissions, warnings } = await copyAcls(this.#clusters, mirrors);
    for (const warning of [...omissions, ...warnings]) this.#warn(warning);
    if (refusals[0] !== undefined) throw new HighwaterError('INVALID_CONFIG', refusals[0]);
    this.#copied = summarize(source);
  }
}

/** Resolves once every live broker enforces the changes. */
export async function copyAcls(
  clusters: Clusters,
  names: readonly string[],
): Promise<AclPlan & { readonly source: SourceAcls }> {
  const { client, signal } = clusters;
  const sourceId = await clusters.identify();
  await requireAllAclsVisible(clusters.source);
  // This cluster comes first, or a denial that another process has just copied would look lifted.
  const acls = await client.admin.acls.list({}, { signal });
  const source = await readAcls(clusters.source);
  const locals = await clusters.allLocalTopics();
  // The source's topics come last, because a deleted topic loses its denials afterwards.
  const origins = new Set((await readTopics(clusters.source)).topics.map(({ origin }) => origin));
  const isOrphan = (topic: LocalTopic): boolean => {
    const mark = readMark(topic);
    return isMirror(topic) && mark.sourceId === sourceId && !origins.has(mark.origin);
  };
  const promoted = locals
    .filter((topic) => topic.config.has('mirrored.from') && !isMirror(topic))
    .map(({ name }) => name);
  const plan = planAcls(source, {
    acls,
    mirrors: names.filter((name) => !promoted.includes(name)),
    promoted,
    orphans: locals.filter(isOrphan).map(({ name }) => name),
    receiptOf: (acl) => receiptOf(sourceId, acl),
  });
  await apply(clusters, plan.changes);
  // Records reach a broker by another way than ACLs do, and could overtake them.
  await clusters.awaitBrokers();
  return { ...plan, source };
}

/** Removes the receipts of these topics' ACLs, which makes them this cluster's own. Needs no source. */
export async function adoptAcls(clusters: Clusters, topics: readonly LocalTopic[]): Promise<void> {
  if (topics.length === 0) return;
  const { client, signal } = clusters;
  const names = topics.map(({ name }) => name);
  const acls = await client.admin.acls.list({}, { signal });
  const isLast = (await clusters.allLocalTopics()).every(
    (topic) => !isMirror(topic) || names.includes(topic.name),
  );
  const sourceIds = [...new Set(topics.map((topic) => readMark(topic).sourceId))];
  const adopted = new Set(
    selectAcls(acls, names).flatMap((acl) => sourceIds.map((id) => aclKey(receiptOf(id, acl)))),
  );
  const receipts = acls.filter((acl) => isReceipt(acl) && (isLast || adopted.has(aclKey(acl))));
  await apply(
    clusters,
    receipts.map((acl) => ({ add: [], remove: [acl] })),
  );
}

function receiptOf(sourceId: string, acl: Acl): Acl {
  return receipt(sourceId, createHash('sha256').update(aclKey(acl)).digest('hex').slice(0, 32));
}

async function apply({ client, signal }: Clusters, changes: readonly AclChange[]): Promise<void> {
  for (let at = 0; at < changes.length; at += changesPerRequest) {
    const part = changes.slice(at, at + changesPerRequest);
    await client.admin.acls.alter(
      { add: part.flatMap(({ add }) => add), remove: part.flatMap(({ remove }) => remove) },
      { signal },
    );
  }
}
