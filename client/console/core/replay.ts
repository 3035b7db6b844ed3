/**
 * Reconstructs any moment of a lesson from its recorded facts. Nothing is interpolated: a moment
 * shows the latest fact about each thing.
 */
import type {
  AcknowledgedRecord,
  Candidate,
  Election,
  Fact,
  FactOf,
  Narration,
  NodeCondition,
  PartitionState,
  ReplicaState,
  Truncation,
} from '../../../proto/console/lessons.ts';
import type { OffsetScale } from './offset-scale.ts';

/** One partition at one moment. */
export interface PartitionScene {
  /** The partition's name, after that of its cluster if there are several. */
  readonly name: string;
  readonly caption: string;
  readonly state: PartitionState;
  readonly replicas: readonly ReplicaScene[];
  readonly acknowledged: FactOf<'acknowledgements'> | undefined;
  /** The records that the audit will find missing, once a later leader has been elected without them. */
  readonly lost: readonly AcknowledgedRecord[];
  /** The election in progress, or the one that ended in this chapter. */
  readonly election:
    | { readonly candidates: readonly ShownCandidate[]; readonly result?: Election }
    | undefined;
  /** Where the log ends at its longest, over the whole recording. */
  readonly maxLogEnd: number;
}

export interface ShownCandidate extends Candidate {
  /** Set if the report was sent, but the controller decided before it arrived. */
  readonly isLate?: boolean;
}

export interface ReplicaScene {
  readonly node: number;
  readonly condition: NodeCondition['condition'];
  /** Its latest report. */
  readonly log: ReplicaState | undefined;
  /** Its latest truncation in this chapter. */
  readonly truncation: Truncation | undefined;
}

export class Replay {
  /** The narration in time order. No two steps have the same time, so a time identifies a step. */
  readonly steps: readonly Narration[];
  /** When the first chapter begins. What comes before is the cluster starting. */
  readonly startMs: number;
  readonly endMs: number;
  readonly #byKind = new Map<Fact['kind'], Fact[]>();

  constructor(facts: readonly Fact[]) {
    const sorted = facts.toSorted((a, b) => a.atMs - b.atMs);
    const partitionEpochs = new Map<string, number>();
    for (const fact of sorted) {
      if (fact.kind === 'partition') {
        // A node that lags behind reports states that others have already superseded.
        if (fact.partitionEpoch <= (partitionEpochs.get(nameOf(fact)) ?? -1)) continue;
        partitionEpochs.set(nameOf(fact), fact.partitionEpoch);
      }
      const known = this.#byKind.get(fact.kind);
      if (known === undefined) this.#byKind.set(fact.kind, [fact]);
      else known.push(fact);
    }
    const narration = this.all('narration');
    this.startMs = narration.find(({ style }) => style === 'chapter')?.atMs ?? Infinity;
    let lastMs = -Infinity;
    this.steps = narration
      .filter(({ atMs }) => atMs >= this.startMs)
      .map((step) => ({ ...step, atMs: (lastMs = Math.max(step.atMs, lastMs + 0.001)) }));
    this.endMs = Math.max(lastMs, sorted.at(-1)?.atMs ?? 0);
  }

  /** The facts of one kind, in time order. */
  all<Kind extends Fact['kind']>(kind: Kind): readonly FactOf<Kind>[] {
    return (this.#byKind.get(kind) ?? []) as FactOf<Kind>[];
  }

  /** The index of the last step at or before this time, or -1. */
  stepAt(atMs: number): number {
    return this.steps.findLastIndex((step) => step.atMs <= atMs);
  }

  /** The partitions that matter at this time. */
  sceneAt(atMs: number): PartitionScene[] {
    const captions = this.all('focus').findLast((focus) => focus.atMs <= atMs)?.captions;
    const states = new Map<string, PartitionState>();
    for (const state of this.all('partition'))
      if (state.atMs <= atMs && (captions === undefined || state.partition in captions))
        states.set(nameOf(state), state);
    return [...states.values()]
      .sort(byName)
      .map((state) => this.#partitionAt(state, captions?.[state.partition] ?? '', atMs));
  }

  #partitionAt(state: PartitionState, caption: string, atMs: number): PartitionScene {
    const name = nameOf(state);
    const chapterMs =
      this.steps.findLast((step) => step.style === 'chapter' && step.atMs <= atMs)?.atMs ?? 0;
    const isOwn = ({ cluster, partition }: Named): boolean =>
      partition === state.partition && cluster === state.cluster;
    const isKnown = (fact: Named & { readonly atMs: number }): boolean =>
      fact.atMs <= atMs && isOwn(fact);
    const replicas = state.replicas
      .toSorted((a, b) => a - b)
      .map((node) => ({
        node,
        condition:
          this.all('node').findLast(
            (fact) => fact.node === node && fact.cluster === state.cluster && fact.atMs <= atMs,
          )?.condition ?? 'running',
        log: this.all('replica').findLast((fact) => fact.node === node && isKnown(fact)),
        truncation: this.all('truncation').findLast(
          (fact) => fact.node === node && fact.atMs >= chapterMs && isKnown(fact),
        ),
      }));
    const result = this.all('election').findLast(isKnown);
    const reports = this.all('report').filter(
      (fact) => fact.leaderEpoch === state.leaderEpoch && isKnown(fact),
    );
    const candidates = [
      ...new Map(reports.map((report) => [report.node, { ...report, isSuspect: false }])).values(),
    ];
    const isDecided = result?.leaderEpoch === state.leaderEpoch && result.atMs >= chapterMs;
    const election = isDecided
      ? // An operator's election lists no reports of its own.
        {
          result,
          candidates:
            result.candidates.length > 0
              ? withLateReports(result.candidates, candidates)
              : candidates.filter((report) => report.atMs <= result.atMs),
        }
      : state.leader === null
        ? { candidates }
        : undefined;
    const isDoomed = (record: AcknowledgedRecord): boolean =>
      result !== undefined && record.atMs <= atMs && (record.leaderEpoch ?? 0) < result.leaderEpoch;
    const audit = this.all('audit').find(isOwn);
    return {
      name,
      caption,
      state,
      replicas,
      election,
      acknowledged: this.all('acknowledgements').findLast(isKnown),
      lost: audit?.lost.filter((record) => audit.atMs <= atMs || isDoomed(record)) ?? [],
      maxLogEnd: this.all('replica').reduce(
        (max, fact) => (isOwn(fact) ? Math.max(max, fact.logEnd) : max),
        0,
      ),
    };
  }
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
}: ReplicaState): { epoch: number; from: number; to: number }[] {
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
