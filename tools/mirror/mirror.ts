/**
 * A running mirror. Each round creates the topics and partitions that are new on the source, and copies
 * group offsets. Records are copied continuously, by one `PartitionCopy` each. If ACLs are
 * copied, they come before all of these.
 *
 * It keeps no state of its own. Its lock only saves work: the brokers accept each offset once, and refuse
 * a mirror whose topic has been promoted.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import { throwIfAborted } from '../../proto/runtime/abort.ts';
import { forEachConcurrent, Semaphore } from '../../proto/runtime/concurrency.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { TokenBucket } from '../../proto/runtime/token-bucket.ts';
import { waitUntil } from '../../proto/runtime/wait-until.ts';
import { AclGate } from './acl-copy.ts';
import type { Clusters, TopicChoices } from './clusters.ts';
import { type GroupState, partitionName } from './core/progress.ts';
import { isMirror, type MirroredTopic, type SourceTopic, type TopicPair } from './core/topics.ts';
import { readGroups, readSettings, settingsOf } from './kafka-admin.ts';
import { KafkaLogs, maxFetchBytes } from './kafka-logs.ts';
import { type CopyContext, PartitionCopy } from './partition-copy.ts';

export interface MirrorOptions extends TopicChoices, Pick<CopyContext, 'skips' | 'warn'> {
  readonly intervalMs: number;
  /** Infinity for no limit. */
  readonly bytesPerSecond: number;
  readonly copiesAcls: boolean;
  readonly note: (line: string) => void;
}

/** Group offsets that wait for the records that the source had just after they were read. */
interface PendingOffsets {
  readonly groups: readonly GroupState[];
  readonly ends: ReadonlyMap<PartitionCopy, number>;
  readonly readAtMs: number;
}

const maxHeldBytes = 24 * 1024 * 1024;
const minFetchBytes = 16 * 1024;
/** Settings are copied in every such round. */
const thoroughEvery = 6;

export class Mirror {
  copiedBytes = 0;
  /** Offsets that the source deleted before they were copied. */
  missedOffsets = 0;
  readonly #clusters: Clusters;
  readonly #options: MirrorOptions;
  readonly #copyContext: CopyContext;
  readonly #rate: TokenBucket;
  /** By the ID of the local topic and the partition. */
  readonly #copies = new Map<string, PartitionCopy>();
  /** The last failure of each step, or of each topic in it. */
  readonly #failures = new Map<string, string>();
  readonly #acls: AclGate | undefined;
  #pairs: readonly TopicPair[] = [];
  #heldBytes = 0;
  #pending: PendingOffsets | undefined;
  #offsetsAtMs: number;

  constructor(clusters: Clusters, options: MirrorOptions) {
    const { clock, source, signal } = clusters;
    this.#clusters = clusters;
    this.#options = options;
    this.#offsetsAtMs = clock.now();
    this.#acls = options.copiesAcls ? new AclGate(clusters, options.warn) : undefined;
    this.#rate = new TokenBucket(clock, options.bytesPerSecond);
    const admit = async (): Promise<number> => {
      await this.#rate.take(0);
      await waitUntil(() => this.#heldBytes < maxHeldBytes || signal.aborted, {
        clock,
        deadlineMs: Infinity,
        pollMs: 2,
      });
      return Math.ceil(
        Math.min(maxFetchBytes, Math.max(minFetchBytes, options.bytesPerSecond / 4)),
      );
    };
    this.#copyContext = {
      ...options,
      clusters,
      acls: this.#acls,
      logs: new KafkaLogs(source, { admit, onFetched: (bytes) => this.#rate.consume(bytes) }),
      behind: new Set(),
      checks: new Semaphore(128),
      appends: new Semaphore(32),
      hold: (bytes) => {
        this.#heldBytes += bytes;
        return () => void (this.#heldBytes -= bytes);
      },
      onCopied: (bytes) => void (this.copiedBytes += bytes),
      onMissed: (offsets) => void (this.missedOffsets += offsets),
    };
  }

  get partitions(): PartitionCopy[] {
    return [...this.#copies.values()];
  }

  /** Everything that is not being copied as it should. */
  get problems(): string[] {
    return [
      ...this.#failures.values(),
      ...this.#pairs.flatMap((pair) => (pair.state === 'stopped' ? pair.problem : [])),
      ...this.partitions.flatMap(({ problem }) => problem ?? []),
    ];
  }

  /** The age of the group offsets that were last copied, or else of this mirror. */
  get offsetsAgeMs(): number {
    return this.#clusters.clock.now() - this.#offsetsAtMs;
  }

  /** A partition that must be copied further before group offsets can be. */
  get offsetsAwait(): string | undefined {
    const live = new Set(this.#copies.values());
    for (const [copy, end] of this.#pending?.ends ?? [])
      if (live.has(copy) && (copy.isStopped || (copy.end ?? -1) < end))
        return partitionName(copy.target);
    return undefined;
  }

  /** Resolves once every selected topic has been promoted. Rejects when the signal aborts. */
  async run(): Promise<void> {
    const { clock, signal } = this.#clusters;
    try {
      for (let round = 0; ; round++) {
        await this.#runRound(round % thoroughEvery === 0);
        if (this.#isPromoted) return;
        await sleep(clock, this.#options.intervalMs, signal);
      }
    } finally {
      for (const copy of this.#copies.values()) copy.close();
      this.#rate.close();
    }
  }

  async #runRound(isThorough: boolean): Promise<void> {
    await this.#step('read the local topics', () => this.#noticePromotions());
    if (this.#isPromoted) return;
    await this.#step('copy the topics', () => this.#copyTopics());
    await this.#step('copy the group offsets', () => this.#copyOffsets());
    if (!isThorough) return;
    await this.#step('copy the settings', () => this.#copySettings());
    this.#acls?.recheck();
    // A partition that cannot be reached reports that itself, once it has something to copy.
    await Promise.allSettled(this.partitions.map((copy) => copy.maintain()));
  }

  /** A failed step is reported, and repeated in a later round. */
  async #step(purpose: string, task: () => Promise<unknown>): Promise<void> {
    try {
      await task();
      this.#failures.delete(purpose);
    } catch (caught) {
      throwIfAborted(this.#clusters.signal);
      this.#failures.set(purpose, `cannot ${purpose}: ${HighwaterError.from(caught).message}`);
    }
  }

  get #copying(): MirroredTopic[] {
    return this.#pairs.flatMap((pair) => (pair.state === 'copying' ? pair : []));
  }

  get #isPromoted(): boolean {
    return this.#pairs.length > 0 && this.#pairs.every(({ state }) => state === 'promoted');
  }

  /** Needs no source, which after a forced promotion may be gone. */
  async #noticePromotions(): Promise<void> {
    const locals = await this.#clusters.localTopics();
    const open = new Set(locals.filter((topic) => !isMirror(topic)).map(({ topicId }) => topicId));
    this.#pairs = this.#pairs.map((pair) =>
      'local' in pair && open.has(pair.local.topicId) ? { ...pair, state: 'promoted' } : pair,
    );
  }

  /** Also copies the ACLs, so that they precede new topics and group offsets. */
  async #survey(): Promise<TopicPair[]> {
    const pairs = await this.#clusters.survey();
    if (this.#acls === undefined) return pairs;
    this.#acls.mirrors = pairs.flatMap(({ state, name }) =>
      state === 'new' || state === 'copying' ? name : [],
    );
    await this.#acls.pass();
    return pairs;
  }

  async #copyTopics(): Promise<void> {
    const { client, signal } = this.#clusters;
    const found = await this.#survey();
    const added = found.flatMap((pair) => (pair.state === 'new' ? pair.source : []));
    const grown = found.flatMap((pair) =>
      pair.state === 'copying' && pair.local.partitions < pair.source.partitions ? pair.source : [],
    );
    await this.#createTopics(added);
    for (const { name, partitions } of grown)
      await client.admin.addPartitions(name, partitions, { signal });
    this.#pairs = added.length + grown.length > 0 ? await this.#survey() : found;
    const wanted = new Set<string>();
    for (const topic of this.#copying)
      for (
        let partition = 0;
        partition < Math.min(topic.local.partitions, topic.source.partitions);
        partition++
      ) {
        const key = `${topic.local.topicId}/${partition}`;
        const copy = this.#copies.getOrInsertComputed(
          key,
          () => new PartitionCopy(this.#copyContext, topic, partition),
        );
        copy.topic = topic;
        wanted.add(key);
      }
    for (const [key, copy] of this.#copies)
      if (!wanted.has(key) && this.#copies.delete(key)) copy.close();
  }

  async #createTopics(topics: readonly SourceTopic[]): Promise<void> {
    const purposeOf = (name: string): string => `create topic "${name}"`;
    const purposes = new Set(topics.map(({ name }) => purposeOf(name)));
    for (const purpose of this.#failures.keys())
      if (purpose.startsWith('create topic') && !purposes.has(purpose))
        this.#failures.delete(purpose);
    if (topics.length === 0) return;
    const plan = await this.#clusters.topicPlanner(this.#options);
    const settings = await readSettings(
      this.#clusters.source,
      topics.map(({ name }) => name),
    );
    await forEachConcurrent(topics, 8, (topic) =>
      this.#step(purposeOf(topic.name), async () => {
        const planned = plan(topic, settingsOf(settings, topic.name));
        await this.#clusters.createTopic(planned, this.#options);
        this.#options.note(`Created topic "${topic.name}".`);
      }),
    );
  }

  async #copySettings(): Promise<void> {
    const failures = await this.#clusters.copySettings(this.#copying, () => this.#options);
    if (failures.length > 0)
      throw new HighwaterError('INVALID_CONFIG', failures.slice(0, 3).join('; '));
  }

  /**
   * Offsets are committed only once every partition has the records that the source had after they were
   * read. So even after a forced promotion, no input counts as done whose output is missing
   * (rule mirror-records-before-offsets).
   */
  async #copyOffsets(): Promise<void> {
    const { clock, signal } = this.#clusters;
    const pending = this.#pending ?? (await this.#readOffsets());
    this.#pending = pending;
    const isReached = (): boolean => this.offsetsAwait === undefined;
    const deadlineMs = clock.now() + Math.min(1_000, this.#options.intervalMs);
    if (!(await waitUntil(isReached, { clock, signal, deadlineMs, pollMs: 50 }))) return;
    this.#pending = undefined;
    const copies = this.partitions.filter((copy) => pending.ends.has(copy));
    const ends = new Map(copies.map(({ target, end = 0 }) => [partitionName(target), end]));
    const { failures } = await this.#clusters.copyOffsets(
      pending.groups,
      this.#copying,
      ends,
      'copying',
    );
    this.#offsetsAtMs = pending.readAtMs;
    if (failures.length > 0)
      throw new HighwaterError('INVALID_REQUEST', failures.slice(0, 3).join('; '));
  }

  async #readOffsets(): Promise<PendingOffsets> {
    const { clock, source, sourceLogs, signal } = this.#clusters;
    const readAtMs = clock.now();
    const groups = await readGroups(source, this.#clusters.groupQuery(this.#copying));
    // The outputs of those groups may be in a topic or partition that is newer than the last survey.
    await this.#copyTopics();
    const ends = this.partitions.map(async (copy) => {
      const { end } = await sourceLogs.boundsOf(copy.target, signal);
      return [copy, end] as const;
    });
    return { groups, readAtMs, ends: new Map(await Promise.all(ends)) };
  }
}
