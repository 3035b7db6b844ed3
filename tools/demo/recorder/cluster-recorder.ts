/**
 * Records what happens in one cluster of a lesson or of the lab: what its nodes report, what is done
 * to them, and what its producers are told. It also narrates the nodes' events.
 */
import type { Receipt } from '../../../client/index.ts';
import type {
  AcknowledgedRecord,
  Audit,
  Fact,
  FactOf,
  Failover,
  LinkState,
  Members,
  NodeCondition,
  Party,
} from '../../console/lesson-messages.ts';
import type { Host, Network, Route } from '../../testing/network.ts';
import { measureFailover } from './failover-phases.ts';
import type { LoggedEvent, NodeRoles, NodeState } from './node-states.ts';
import type { Recording } from './recording.ts';
import { describeEvent, parseElection, partitionOf, type Sentence } from './sentences.ts';
import type { Story } from './story.ts';

export interface NodeReport {
  /** On the clock of the recording. */
  readonly timeMs: number;
  /** The states that have changed since the last report. */
  readonly states: readonly NodeState[];
  readonly event?: LoggedEvent | undefined;
}

/** Takes the facts. Its `facts` must keep at least the elections and their reports. */
export type FactSink = Pick<
  Recording,
  'facts' | 'elapsedMs' | 'elapsedAt' | 'add' | 'sample' | 'keepSamples'
>;
export type Narrator = Pick<Story, 'act' | 'event'>;

/** A partition's acknowledged records, in the order of their acknowledgements. */
interface Ledger {
  readonly records: (AcknowledgedRecord & { readonly sentMs: number })[];
  ranges: readonly (readonly [from: number, to: number])[];
}

const maxShownValueLength = 32;

export class ClusterRecorder {
  readonly #recording: FactSink;
  readonly #story: Narrator;
  /** Empty unless the lesson has several clusters. */
  readonly #cluster: string;
  /** When each state of a partition was first seen, by partition and partition epoch. */
  readonly #firstSeenMs = new Map<string, Map<number, number>>();
  readonly #minIsrs = new Map<string, number>();
  readonly #ledgers = new Map<string, Ledger>();
  /** Restarted nodes that have not opened their logs yet. */
  readonly #starting = new Set<number>();
  readonly #roles = new Map<number, NodeRoles>();
  readonly #clients: Members['clients'];
  #captions: Readonly<Record<string, string>> | undefined;

  constructor(
    recording: FactSink,
    story: Narrator,
    cluster: string,
    clients: Members['clients'] = ['producer'],
  ) {
    this.#clients = clients;
    this.#recording = recording;
    this.#story = story;
    this.#cluster = cluster;
  }

  /** The facts of this kind about a partition, such as `orders/0`. */
  find<Kind extends Extract<Fact, { partition: string }>['kind']>(
    kind: Kind,
    partition: string,
  ): FactOf<Kind>[] {
    return this.#factsAbout(partition).filter((fact): fact is FactOf<Kind> => fact.kind === kind);
  }

  /** Limits the picture and the narration to these partitions, and gives each a caption. */
  focus(captions: Readonly<Record<string, string>>): void {
    this.#captions = captions;
    this.#recording.add({ kind: 'focus', atMs: this.#recording.elapsedMs, captions });
  }

  onReport(node: number, { timeMs, states, event }: NodeReport): void {
    const origin = { atMs: this.#recording.elapsedAt(timeMs), cluster: this.#cluster };
    if (states.some(({ kind }) => kind === 'replica') && this.#starting.delete(node))
      this.#recording.add({ kind: 'node', ...origin, node, condition: 'running' });
    for (const state of states) {
      const fact = { ...state, ...origin };
      if (fact.kind === 'roles') this.#onRoles(node, fact, fact.atMs);
      else if (fact.kind === 'partition') this.#onPartition(fact);
      else this.#recording.sample(`${this.#cluster} ${fact.partition} ${node}`, fact);
    }
    if (event !== undefined) this.#onEvent(node, event, origin.atMs);
  }

  /** Records the state of each link from now on. Clients that have no links are left out. */
  watchNetwork(
    network: Network,
    partyOf: (host: Host) => Party | undefined,
    addedDelayMsOf: (route: Route) => number = () => 0,
  ): void {
    const recorded = new Map<Route, string>();
    const record = (): void => {
      for (const route of network.routes) {
        const [from, to] = [partyOf(route.from), partyOf(route.to)];
        const state = linkStateOf(route, addedDelayMsOf(route));
        const version = JSON.stringify(state);
        if (from === undefined || to === undefined || recorded.get(route) === version) continue;
        recorded.set(route, version);
        const origin = { atMs: this.#recording.elapsedMs, cluster: this.#cluster };
        this.#recording.add({ kind: 'link', ...origin, from, to, ...state });
      }
    };
    network.watch(record);
    record();
  }

  /** Records the effect of a fault or a repair, and tells the reader about it. */
  onFault(
    conditions: ReadonlyMap<number, NodeCondition['condition']>,
    style: 'fault' | 'repair',
    text: string,
  ): void {
    this.#recording.keepSamples();
    for (const [node, condition] of conditions) {
      if (condition === 'starting') this.#starting.add(node);
      this.onCondition(node, condition);
    }
    this.#story.act(style, text, this.#cluster);
  }

  onCondition(node: number, condition: NodeCondition['condition']): void {
    const atMs = this.#recording.elapsedMs;
    this.#recording.add({ kind: 'node', atMs, cluster: this.#cluster, node, condition });
    const roles = this.#roles.get(node);
    if (roles?.controller === 'active' && ['killed', 'powered off'].includes(condition))
      this.#onRoles(node, { ...roles, controller: 'standby' }, atMs);
  }

  /** Records that the lesson has deleted all of a node's logs. */
  onWiped(node: number): void {
    this.#recording.keepSamples();
    const atMs = this.#recording.elapsedMs;
    const empty = { leadingEpoch: null, isrSize: 0, logEnd: 0, storedEnd: 0, watermark: 0 };
    for (const partition of this.#firstSeenMs.keys())
      this.#recording.add({
        kind: 'replica',
        atMs,
        cluster: this.#cluster,
        partition,
        node,
        epochs: [],
        ...empty,
      });
  }

  /** `value` must be unique in the partition, because the audit looks for it in the log. */
  onAcknowledged(receipt: Receipt, value: string, latencyMs: number): void {
    const partition = `${receipt.topic}/${receipt.partition}`;
    const ledger = this.#ledgers.getOrInsert(partition, { records: [], ranges: [] });
    const { acks } = receipt;
    const atMs = this.#recording.elapsedMs;
    const [offset, leaderEpoch] =
      acks === 'none' ? [null, null] : [Number(receipt.offset), receipt.leaderEpoch];
    const lastEpoch = ledger.records.at(-1)?.leaderEpoch ?? Infinity;
    ledger.records.push({ atMs, sentMs: atMs - latencyMs, acks, offset, leaderEpoch, value });
    if (offset !== null) {
      const last = ledger.ranges.at(-1);
      ledger.ranges =
        last?.[1] === offset
          ? [...ledger.ranges.slice(0, -1), [last[0], offset + 1]]
          : [...ledger.ranges, [offset, offset + 1]];
    }
    this.#recording.sample(`${this.#cluster} ${partition}`, {
      kind: 'acknowledgements',
      atMs,
      cluster: this.#cluster,
      partition,
      count: ledger.records.length,
      ranges: ledger.ranges,
    });
    if (leaderEpoch !== null && leaderEpoch > lastEpoch)
      this.#narrate(
        atMs,
        ['event', `The producer gets its first acknowledgement in epoch ${leaderEpoch}.`],
        partition,
      );
  }

  /** Compares each partition's acknowledged records with the values that `read` finds in its log, once. */
  async audit(read: (partition: string) => Promise<readonly string[]>): Promise<void> {
    for (const [partition, { records }] of this.#ledgers) {
      if (this.find('audit', partition).length > 0) continue;
      const found = new Set(await read(partition));
      const lost = records
        .filter(({ value }) => !found.has(value))
        .map(({ atMs, acks, offset, leaderEpoch, value }) => ({
          atMs,
          acks,
          offset,
          leaderEpoch,
          value: value.slice(0, maxShownValueLength),
        }));
      const about = { atMs: this.#recording.elapsedMs, cluster: this.#cluster, partition };
      this.#recording.add({ kind: 'audit', ...about, acknowledged: records.length, lost });
    }
  }

  /** The elections that a fault on the leader has caused, with the time that each phase took. */
  failovers(): Failover[] {
    const conditions = this.#recording.facts.filter(
      (fact) => fact.kind === 'node' && fact.cluster === this.#cluster,
    );
    return [...this.#firstSeenMs.keys()].flatMap((partition) =>
      this.find('election', partition).flatMap(
        (election) =>
          measureFailover(
            election,
            [...conditions, ...this.#factsAbout(partition)],
            this.#ledgers.get(partition)?.records ?? [],
          ) ?? [],
      ),
    );
  }

  #factsAbout(partition: string): Fact[] {
    return this.#recording.facts.filter(
      (fact) =>
        'partition' in fact && fact.partition === partition && fact.cluster === this.#cluster,
    );
  }

  #onRoles(node: number, roles: NodeRoles, atMs: number): void {
    this.#roles.set(node, roles);
    const all = [...this.#roles].sort(([a], [b]) => a - b);
    const having = (has: (each: NodeRoles) => boolean) =>
      all.flatMap(([id, each]) => (has(each) ? [id] : []));
    this.#recording.add({
      kind: 'members',
      atMs,
      cluster: this.#cluster,
      brokers: having(({ isBroker }) => isBroker),
      controllers: having(({ controller }) => controller !== 'none'),
      activeControllers: having(({ controller }) => controller === 'active'),
      clients: this.#clients,
    });
  }

  /** Every node reports each state. The earliest report is the closest to the time of the commit. */
  #onPartition(state: FactOf<'partition'>): void {
    const seen = this.#firstSeenMs.getOrInsert(state.partition, new Map());
    if (state.atMs >= (seen.get(state.partitionEpoch) ?? Infinity)) return;
    seen.set(state.partitionEpoch, state.atMs);
    this.#minIsrs.set(state.partition, state.minInsyncReplicas);
    this.#recording.add(state);
  }

  #onEvent(node: number, event: LoggedEvent, atMs: number): void {
    const partition = partitionOf(event);
    if (partition !== undefined) {
      const isShown = this.#captions
        ? partition in this.#captions
        : this.#firstSeenMs.has(partition);
      // A node that wakes up catches up with the metadata, and reports for elections that are over.
      const isLate =
        event.name === 'electing' &&
        this.find('election', partition).some(
          ({ leaderEpoch }) => leaderEpoch >= Number(event.fields['leaderEpoch']),
        );
      if (!isShown || isLate) return;
      this.#recordEvent(node, event, { atMs, cluster: this.#cluster, partition });
    }
    const minIsr = this.#minIsrs.get(partition ?? '');
    const sentence = describeEvent(node, event, this.#reportersFor(event), minIsr);
    if (sentence !== undefined) this.#narrate(atMs, sentence, partition);
  }

  /** The nodes that have sent a report for the election that this event announces, if it does. */
  #reportersFor(event: LoggedEvent): number[] {
    if (event.name !== 'leader-elected') return [];
    return this.find('report', partitionOf(event) ?? '')
      .filter(({ leaderEpoch }) => leaderEpoch === Number(event.fields['leaderEpoch']))
      .map(({ node }) => node);
  }

  #narrate(atMs: number, sentence: Sentence, partition: string | undefined): void {
    this.#recording.keepSamples(atMs);
    const hasSeveral =
      (this.#captions ? Object.keys(this.#captions).length : this.#firstSeenMs.size) > 1;
    this.#story.event(atMs, sentence, this.#cluster || (hasSeveral ? partition : undefined));
  }

  #recordEvent(
    node: number,
    event: LoggedEvent,
    about: Pick<Audit, 'atMs' | 'cluster' | 'partition'>,
  ): void {
    const number = (name: string): number => Number(event.fields[name]);
    const election = parseElection(event, this.#reportersFor(event));
    if (election !== undefined) this.#recording.add({ kind: 'election', ...about, ...election });
    else if (event.name === 'electing')
      this.#recording.add({
        kind: 'report',
        ...about,
        node,
        leaderEpoch: number('leaderEpoch'),
        verifiedEpoch: number('verifiedEpoch'),
        storedEnd: number('storedEnd'),
      });
    else if (event.name.endsWith('truncated'))
      this.#recording.add({
        kind: 'truncation',
        ...about,
        node,
        from: number('truncateTo'),
        to: number('logEnd'),
      });
  }
}

function linkStateOf({ state }: Route, delayMs: number): Pick<LinkState, 'condition' | 'delayMs'> {
  const isSlow = state.slowedMsPerByte > 0 || delayMs > 0;
  return { condition: state.isCut ? 'cut' : isSlow ? 'slow' : 'working', delayMs };
}
