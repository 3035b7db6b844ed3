/**
 * Reconstructs any moment of a lesson or of the lab from its recorded facts. Nothing is interpolated:
 * a moment shows the latest fact about each thing.
 */
import type {
  AcknowledgedRecord,
  Candidate,
  Election,
  Fact,
  FactOf,
  LinkState,
  Members,
  Narration,
  NodeCondition,
  PartitionState,
  Party,
  ReplicaState,
  Truncation,
} from '../../lesson-messages.ts';
import type { ControlledNode } from '../../messages.ts';
import { countUntil, latestAt } from './moments.ts';
import type { OffsetScale } from './offset-scale.ts';
import { Traffic } from './traffic.ts';

type ShownFields = 'leader' | 'leaderEpoch' | 'replicas' | 'isr' | 'elr' | 'minInsyncReplicas';

export type ShownLog = Pick<
  ReplicaState,
  'leadingEpoch' | 'logEnd' | 'storedEnd' | 'watermark' | 'epochs'
> & { readonly logStart?: number };

/** A part of the picture that the lab's course introduces at some point. */
export type Detail = 'followers' | 'acks' | 'isr' | 'epochs';

/** One partition at one moment. */
export interface PartitionScene {
  /** The partition's name, after that of its cluster if there are several. */
  readonly name: string;
  readonly caption: string;
  readonly state: Pick<PartitionState, ShownFields> & { readonly cluster?: string };
  readonly replicas: readonly ReplicaScene[];
  readonly acknowledged: Pick<FactOf<'acknowledgements'>, 'count' | 'ranges'> | undefined;
  /** The records that the audit will find missing, once a later leader has been elected without them. */
  readonly lost: readonly AcknowledgedRecord[];
  /** The election in progress, or the one that ended in this chapter. */
  readonly election:
    | { readonly candidates: readonly ShownCandidate[]; readonly result?: Election }
    | undefined;
  /** Where the log ends at its longest, over the whole recording. */
  readonly maxLogEnd: number;
  /** What the picture leaves out. */
  readonly hidden?: ReadonlySet<Detail>;
  /** Set in the lab, whose records have names. */
  readonly recordName?: (leaderEpoch: number, offset: number) => string | undefined;
}

export interface ShownCandidate extends Candidate {
  /** Set if the report was sent, but the controller decided before it arrived. */
  readonly isLate?: boolean;
}

export interface ReplicaScene {
  readonly node: number;
  readonly condition: NodeCondition['condition'] | ControlledNode['condition'] | 'not reporting';
  /** Its latest report. */
  readonly log: ShownLog | undefined;
  /** Its latest truncation in this chapter. */
  readonly truncation: Truncation | undefined;
}

/** The parties of one cluster at one moment. */
export interface NetworkScene {
  readonly members: Members;
  /** Only the nodes that something has been done to. */
  readonly conditions: ReadonlyMap<Party, NodeCondition['condition']>;
  /** Only the directions that are cut or slow. */
  readonly links: readonly LinkState[];
}

export class Replay {
  /** The narration in time order. No two steps have the same time, so a time identifies a step. */
  readonly steps: Narration[] = [];
  readonly traffic = new Traffic();
  /** When the first chapter begins. What comes before is the cluster starting. */
  startMs = Infinity;
  endMs = 0;
  readonly #byKind = new Map<Fact['kind'], Fact[]>();
  /** For each kind of fact, the history of each thing that such facts are about. */
  readonly #histories = new Map<Fact['kind'], Map<string, Fact[]>>();
  readonly #maxLogEnds = new Map<string, number>();

  constructor(facts: readonly Fact[] = []) {
    this.add(facts);
  }

  /** Takes facts in any order, as long as none is earlier than those of a previous call. */
  add(facts: readonly Fact[]): void {
    const sorted = facts.toSorted((a, b) => a.atMs - b.atMs);
    const chapter = sorted.find((fact) => fact.kind === 'narration' && fact.style === 'chapter');
    this.startMs = Math.min(this.startMs, chapter?.atMs ?? Infinity);
    for (const fact of sorted) {
      this.endMs = Math.max(this.endMs, fact.atMs);
      if (fact.kind === 'message' || fact.kind === 'arrival') this.traffic.add(fact);
      else if (!this.#isSuperseded(fact)) this.#keep(fact);
    }
  }

  /** The facts of one kind, in time order. Messages are in `traffic` instead. */
  all<Kind extends Fact['kind']>(kind: Kind): readonly FactOf<Kind>[] {
    return (this.#byKind.get(kind) ?? []) as FactOf<Kind>[];
  }

  /** The index of the last step at or before this time, or -1. */
  stepAt(atMs: number): number {
    return countUntil(this.steps, atMs) - 1;
  }

  /**
   * The partitions that matter at this time. Truncations and elections are shown if they happened
   * since `sinceMs`, which by default is the start of the chapter.
   */
  sceneAt(atMs: number, sinceMs = this.#chapterMs(atMs)): PartitionScene[] {
    const captions = latestAt(this.all('focus'), atMs)?.captions;
    return this.#latestOfEach('partition', atMs)
      .filter((state) => captions === undefined || state.partition in captions)
      .sort(byName)
      .map((state) => ({
        ...this.#partitionAt(state, atMs, sinceMs),
        caption: captions?.[state.partition] ?? '',
      }));
  }

  /** One scene for each cluster whose members were recorded. */
  networksAt(atMs: number): NetworkScene[] {
    return this.#latestOfEach('members', atMs).map((members) => {
      const isOwn = ({ cluster }: Pick<Named, 'cluster'>): boolean => cluster === members.cluster;
      const nodes = this.#latestOfEach('node', atMs).filter(isOwn);
      const links = this.#latestOfEach('link', atMs).filter(isOwn);
      return {
        members,
        conditions: new Map(nodes.map(({ node, condition }) => [node, condition])),
        links: links.filter(({ condition }) => condition !== 'working'),
      };
    });
  }

  /** A node that lags behind reports states of a partition that others have already superseded. */
  #isSuperseded(fact: Fact): boolean {
    if (fact.kind !== 'partition') return false;
    return fact.partitionEpoch <= (this.#history('partition', fact).at(-1)?.partitionEpoch ?? -1);
  }

  #keep(fact: Fact): void {
    append(this.#byKind, fact.kind, fact);
    if ('cluster' in fact) {
      const histories = this.#histories.getOrInsert(fact.kind, new Map());
      append(histories, subjectKey(fact as Subject), fact);
    }
    if (fact.kind === 'replica') {
      const name = nameOf(fact);
      this.#maxLogEnds.set(name, Math.max(fact.logEnd, this.#maxLogEnds.get(name) ?? 0));
    }
    if (fact.kind === 'narration' && fact.atMs >= this.startMs) {
      const atMs = Math.max(fact.atMs, (this.steps.at(-1)?.atMs ?? -Infinity) + 0.001);
      this.steps.push({ ...fact, atMs });
      this.endMs = Math.max(this.endMs, atMs);
    }
  }

  #history<Kind extends Fact['kind']>(kind: Kind, subject: Subject): readonly FactOf<Kind>[] {
    return (this.#histories.get(kind)?.get(subjectKey(subject)) ?? []) as FactOf<Kind>[];
  }

  #latestOfEach<Kind extends Fact['kind']>(kind: Kind, atMs: number): FactOf<Kind>[] {
    const histories = [...(this.#histories.get(kind)?.values() ?? [])];
    return histories.flatMap((history) => latestAt(history, atMs) ?? []) as FactOf<Kind>[];
  }

  #chapterMs(atMs: number): number {
    return this.steps.findLast((step) => step.style === 'chapter' && step.atMs <= atMs)?.atMs ?? 0;
  }

  #partitionAt(
    state: PartitionState,
    atMs: number,
    sinceMs: number,
  ): Omit<PartitionScene, 'caption'> {
    const { cluster, partition } = state;
    const replicas = state.replicas
      .toSorted((a, b) => a - b)
      .map((node) => {
        const replica = { cluster, partition, node };
        const truncation = latestAt(this.#history('truncation', replica), atMs);
        return {
          node,
          condition:
            latestAt(this.#history('node', { cluster, node }), atMs)?.condition ?? 'running',
          log: latestAt(this.#history('replica', replica), atMs),
          truncation: truncation && truncation.atMs >= sinceMs ? truncation : undefined,
        };
      });
    const result = latestAt(this.#history('election', state), atMs);
    const isDoomed = (record: AcknowledgedRecord): boolean =>
      result !== undefined && record.atMs <= atMs && (record.leaderEpoch ?? 0) < result.leaderEpoch;
    const audits = this.#history('audit', state);
    return {
      name: nameOf(state),
      state,
      replicas,
      election: this.#electionAt(state, result, atMs, sinceMs),
      acknowledged: latestAt(this.#history('acknowledgements', state), atMs),
      lost: latestAt(audits, atMs)?.lost ?? audits[0]?.lost.filter(isDoomed) ?? [],
      maxLogEnd: this.#maxLogEnds.get(nameOf(state)) ?? 0,
    };
  }

  #electionAt(
    state: PartitionState,
    result: Election | undefined,
    atMs: number,
    sinceMs: number,
  ): PartitionScene['election'] {
    const candidates = this.#latestOfEach('report', atMs)
      .filter((fact) => fact.leaderEpoch === state.leaderEpoch && nameOf(fact) === nameOf(state))
      .sort((a, b) => a.atMs - b.atMs)
      .map((report) => ({ ...report, isSuspect: false }));
    if (result?.leaderEpoch !== state.leaderEpoch || result.atMs < sinceMs)
      return state.leader === null ? { candidates } : undefined;
    // An operator's election lists no reports of its own.
    return result.candidates.length > 0
      ? { result, candidates: withLateReports(result.candidates, candidates) }
      : { result, candidates: candidates.filter((report) => report.atMs <= result.atMs) };
  }
}

/** A cluster, or one of its partitions, nodes, replicas or links. */
type Subject = Pick<Named, 'cluster'> &
  Partial<Named & Pick<NodeCondition, 'node'> & Pick<LinkState, 'from' | 'to'>>;

function subjectKey({ cluster, partition, node, from, to }: Subject): string {
  // A truncation has `from` and `to` too, but they are offsets.
  return [cluster, partition, node ?? `${from}>${to}`].join('|');
}

function append<Key>(lists: Map<Key, Fact[]>, key: Key, fact: Fact): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [fact]);
  else list.push(fact);
}

function withLateReports(
  counted: readonly Candidate[],
  sent: readonly Candidate[],
): ShownCandidate[] {
  const late = sent.filter((report) => !counted.some(({ node }) => node === report.node));
  return [...counted, ...late.map((report) => ({ ...report, isLate: true }))];
}

type Named = Pick<PartitionState, 'cluster' | 'partition'>;

export function nameOf({ cluster, partition }: Named): string {
  return cluster === '' ? partition : `${cluster}: ${partition}`;
}

export function byName(a: Named, b: Named): number {
  return nameOf(a).localeCompare(nameOf(b), 'en', { numeric: true });
}

/** A log that never grows beyond this is always drawn whole. */
const maxShortLog = 12;
const minWidth = 20;

/** Spans the part of the logs in which the replicas differ, with room to grow on the right. */
export function sceneScale({ replicas, maxLogEnd }: PartitionScene, isWhole: boolean): OffsetScale {
  if (isWhole || maxLogEnd <= maxShortLog) return { from: 0, to: Math.max(4, maxLogEnd) };
  const logs = replicas.flatMap(({ log }) => log ?? []);
  const end = Math.max(0, ...logs.map(({ logEnd }) => logEnd));
  const start = Math.min(
    end,
    ...logs.map(({ storedEnd, watermark }) => Math.min(storedEnd, watermark)),
    ...replicas.map(({ truncation }) => truncation?.from ?? end),
  );
  const needed = Math.max(minWidth, (end - start) * 1.25);
  const unit = 10 ** Math.floor(Math.log10(needed));
  const width = Math.ceil(needed / unit) * unit;
  const from = Math.max(0, end + width / 10 - width);
  return { from, to: from + width };
}

/** The ranges of a log by the leader epoch that wrote them. */
export function epochRanges({
  epochs,
  logEnd,
}: ShownLog): { epoch: number; from: number; to: number }[] {
  return epochs
    .map(([epoch, from], index) => ({
      epoch,
      from,
      to: Math.min(logEnd, epochs[index + 1]?.[1] ?? logEnd),
    }))
    .filter(({ from, to }) => to > from);
}

const minStepMs = 900;
const readingMsPerCharacter = 16;
const maxStepMs = 4_000;

/**
 * How many recorded milliseconds to play in one real millisecond. Each step stays long enough to be
 * read, which turns a failover into slow motion.
 */
export function playbackRate({ steps, endMs }: Replay, step: number): number {
  const { atMs = 0, text = '' } = steps[step] ?? {};
  const recordedMs = (steps[step + 1]?.atMs ?? endMs) - atMs;
  const readingMs = Math.min(maxStepMs, minStepMs + text.length * readingMsPerCharacter);
  return Math.max(recordedMs, 0.001) / Math.max(recordedMs, readingMs);
}
