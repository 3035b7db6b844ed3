/** Checks a client history for lost, duplicated, reordered and phantom records. */
import type { History, Poll, Send } from './operation.ts';

const checkers: readonly Checker[] = [
  inconsistentOffsets,
  duplicate,
  abortedRead,
  phantomRead,
  lostWrite,
  unseen,
  lostOnNode,
  pollSkip,
  nonmonotonicPoll,
  nonmonotonicSend,
  realtimeOrder,
  doubleLeader,
];

interface Activity {
  readonly sends: { readonly ok: number; readonly fail: number; readonly info: number };
  /** By the readers that ran during the faults, and not by the final reads of each replica. */
  readonly recordsRead: number;
}

export interface HistoryReport extends Activity {
  readonly anomalies: readonly Anomaly[];
  readonly partitions: ReadonlyMap<string, Activity>;
}

export function checkHistory(history: History): HistoryReport {
  const byPartition = Map.groupBy(history, ({ partition }) => partition);
  const anomalies: Anomaly[] = [];
  const partitions = new Map<string, Activity>();
  for (const [partition, log] of reconstructLogs(history)) {
    const input = { partition, log, history: byPartition.get(partition) ?? [] };
    for (const check of checkers) anomalies.push(...check(input));
    partitions.set(partition, countActivity(input.history));
  }
  return { anomalies, partitions, ...countActivity(history) };
}

function countActivity(history: History): Activity {
  const sends = { ok: 0, fail: 0, info: 0 };
  let recordsRead = 0;
  for (const operation of history) {
    if (operation.kind === 'send') sends[operation.outcome]++;
    if (operation.kind === 'poll' && operation.finalReplica === undefined)
      recordsRead += operation.records.length;
  }
  return { sends, recordsRead };
}

/** Explains why a history is too thin to prove anything, or returns undefined if it is not. */
export function inconclusiveReason({ partitions }: HistoryReport): string | undefined {
  for (const [name, { sends, recordsRead }] of partitions) {
    const total = sends.ok + sends.fail + sends.info;
    if (total === 0 || sends.ok / total < 0.2)
      return `only ${sends.ok} of ${total} sends to ${name} were acknowledged`;
    // A reader is stopped without waiting for it, and acks=leader may lose records.
    if (recordsRead < 0.8 * sends.ok)
      return `only ${recordsRead} of the ${sends.ok} acknowledged records of ${name} were read`;
  }
  return partitions.size === 0 ? 'nothing was sent' : undefined;
}

/** A violated guarantee, with a description of the evidence. */
export interface Anomaly {
  readonly name: AnomalyName;
  readonly partition: string;
  readonly evidence: string;
}

export function formatAnomaly({ name, partition, evidence }: Anomaly): string {
  return `${name} in ${partition}: ${evidence}`;
}

export type AnomalyName =
  | 'inconsistent-offsets'
  | 'duplicate'
  | 'aborted-read'
  | 'phantom-read'
  | 'lost-write'
  | 'unseen'
  | 'lost-on-node'
  | 'poll-skip'
  | 'nonmonotonic-poll'
  | 'nonmonotonic-send'
  | 'realtime-order'
  | 'double-leader';

/** Finds one kind of anomaly in one partition. */
type Checker = (input: CheckInput) => Anomaly[];

interface CheckInput {
  readonly partition: string;
  readonly log: ObservedLog;
  /** The operations of this partition only. */
  readonly history: History;
}

/** A partition's log as reconstructed from the history: which values were seen at which offsets. */
class ObservedLog {
  /** Values at an offset; more than one is an anomaly. */
  readonly valuesAt = new Map<number, Set<string>>();
  readonly offsetsOf = new Map<string, Set<number>>();
  readonly sends = new Map<string, Send>();
  readonly polls: Poll[] = [];
  /** Every value that some poll returned. */
  readonly read = new Set<string>();
  #indexes: ReadonlyMap<number, number> | undefined;

  /** The rank of `offset` among observed offsets, which ignores gaps. */
  indexOf(offset: number): number {
    this.#indexes ??= new Map(
      [...this.valuesAt.keys()].sort((a, b) => a - b).map((at, index) => [at, index]),
    );
    return this.#indexes.get(offset) ?? -1;
  }

  /** The ranks at which `value` was observed, ascending. */
  indexesOf(value: string): number[] {
    return [...(this.offsetsOf.get(value) ?? [])]
      .map((offset) => this.indexOf(offset))
      .sort((a, b) => a - b);
  }

  put(offset: number, value: string): void {
    this.valuesAt.set(offset, (this.valuesAt.get(offset) ?? new Set()).add(value));
    this.offsetsOf.set(value, (this.offsetsOf.get(value) ?? new Set()).add(offset));
  }
}

/** Reconstructs the log of every partition in `history`. */
function reconstructLogs(history: History): ReadonlyMap<string, ObservedLog> {
  const logs = new Map<string, ObservedLog>();
  const logFor = (partition: string): ObservedLog => {
    return logs.getOrInsertComputed(partition, () => new ObservedLog());
  };
  for (const operation of history) {
    const log = logFor(operation.partition);
    if (operation.kind === 'poll') addPoll(log, operation);
    if (operation.kind !== 'send') continue;
    log.sends.set(operation.value, operation);
    if (operation.outcome === 'ok' && operation.offset !== undefined)
      log.put(operation.offset, operation.value);
  }
  return logs;
}

function addPoll(log: ObservedLog, poll: Poll): void {
  log.polls.push(poll);
  for (const { offset, value } of poll.records) {
    log.put(offset, value);
    log.read.add(value);
  }
}

/** Different values were observed at the same offset. */
function inconsistentOffsets({ partition, log }: CheckInput): Anomaly[] {
  return [...log.valuesAt]
    .filter(([, values]) => values.size > 1)
    .map(([offset, values]) => ({
      name: 'inconsistent-offsets',
      partition,
      evidence: `offset ${offset} holds ${[...values].join(' and ')}`,
    }));
}

/** A value appears at several offsets even though producers are idempotent. */
function duplicate({ partition, log }: CheckInput): Anomaly[] {
  return [...log.offsetsOf]
    .filter(([, offsets]) => offsets.size > 1)
    .map(([value, offsets]) => ({
      name: 'duplicate',
      partition,
      evidence: `${value} appears at offsets ${[...offsets].join(' and ')}`,
    }));
}

/** A value was read even though its send failed as `not-written`. */
function abortedRead({ partition, log }: CheckInput): Anomaly[] {
  return [...log.read]
    .filter((value) => log.sends.get(value)?.outcome === 'fail')
    .map((value) => ({
      name: 'aborted-read',
      partition,
      evidence: `${value} was read although its send was rejected`,
    }));
}

/** A value was read but never sent. */
function phantomRead({ partition, log }: CheckInput): Anomaly[] {
  return [...log.read]
    .filter((value) => !log.sends.has(value))
    .map((value) => ({
      name: 'phantom-read',
      partition,
      evidence: `${value} was read but never sent`,
    }));
}

/**
 * An acknowledged value was never read, but a later one was. To avoid reporting duplicates as
 * losses, this compares the last position of the unread value with the first positions of the
 * others.
 */
function lostWrite({ partition, log }: CheckInput): Anomaly[] {
  let highestRead = -1;
  for (const value of log.read) highestRead = Math.max(highestRead, log.indexesOf(value)[0] ?? -1);
  return acknowledged(log.sends)
    .filter(({ value }) => !log.read.has(value))
    .filter(({ value }) => (log.indexesOf(value).at(-1) ?? Infinity) <= highestRead)
    .map(({ value, offset }) => ({
      name: 'lost-write',
      partition,
      evidence: `${value} was acknowledged at ${offset} and never read, though later ones were`,
    }));
}

/** An acknowledged value lies beyond everything read: the tail was lost or a reader got stuck. */
function unseen({ partition, log }: CheckInput): Anomaly[] {
  let highestRead = -1;
  for (const value of log.read) highestRead = Math.max(highestRead, log.indexesOf(value)[0] ?? -1);
  return acknowledged(log.sends)
    .filter(({ value }) => !log.read.has(value))
    .filter(({ value }) => (log.indexesOf(value).at(-1) ?? Infinity) > highestRead)
    .map(({ value, offset }) => ({
      name: 'unseen',
      partition,
      evidence: `${value} was acknowledged at ${offset}, above the last value read`,
    }));
}

/** After healing, an acknowledged value is on one replica but missing from another. */
function lostOnNode({ partition, log }: CheckInput): Anomaly[] {
  const finals = new Map<number, Set<string>>();
  for (const { finalReplica, records } of log.polls) {
    if (finalReplica === undefined) continue;
    const held = finals.getOrInsert(finalReplica, new Set());
    for (const { value } of records) held.add(value);
  }
  const anomalies: Anomaly[] = [];
  for (const [node, held] of finals) {
    const missing = acknowledged(log.sends).filter(({ value }) => !held.has(value));
    const [first] = missing.filter(({ value }) =>
      finals.values().some((values) => values.has(value)),
    );
    if (first !== undefined)
      anomalies.push({
        name: 'lost-on-node',
        partition,
        evidence: `node ${node} is missing ${first.value}, which another replica has`,
      });
  }
  return anomalies;
}

function acknowledged(sends: ReadonlyMap<string, Send>): Send[] {
  return [...sends.values()].filter(({ outcome }) => outcome === 'ok');
}

/** A reader skipped a record. */
function pollSkip(input: CheckInput): Anomaly[] {
  return readSteps(input)
    .filter(({ from, to }) => to - from > 1)
    .map((step) => stepAnomaly('poll-skip', input.partition, step));
}

/** A reader repeated a record or went backwards without being repositioned. */
function nonmonotonicPoll(input: CheckInput): Anomaly[] {
  return readSteps(input)
    .filter(({ from, to }) => to <= from)
    .map((step) => stepAnomaly('nonmonotonic-poll', input.partition, step));
}

interface ReadStep {
  readonly process: string;
  readonly from: number;
  readonly to: number;
}

/** Every pair of records that a process read consecutively, within and across polls. */
function readSteps({ history, log }: CheckInput): ReadStep[] {
  const last = new Map<string, number>();
  const found: ReadStep[] = [];
  for (const operation of history) {
    if (operation.kind === 'assign') last.delete(operation.process);
    if (operation.kind !== 'poll') continue;
    const { process } = operation;
    for (const { offset } of operation.records) {
      const to = log.indexOf(offset);
      const from = last.get(process);
      if (from !== undefined) found.push({ process, from, to });
      last.set(process, to);
    }
  }
  return found;
}

function stepAnomaly(
  name: Anomaly['name'],
  partition: string,
  { process, from, to }: ReadStep,
): Anomaly {
  return { name, partition, evidence: `${process} read record ${to} after record ${from}` };
}

/** Two sends of one producer appear in the log in reverse order. */
function nonmonotonicSend({ partition, history }: CheckInput): Anomaly[] {
  const last = new Map<string, Send>();
  const anomalies: Anomaly[] = [];
  for (const send of sendsByInvocation(history)) {
    const before = last.get(send.process);
    if (
      before !== undefined &&
      before.invokedMs <= send.invokedMs &&
      offsetOf(send) <= offsetOf(before)
    )
      anomalies.push({
        name: 'nonmonotonic-send',
        partition,
        evidence: `${send.process} sent ${before.value} before ${send.value}, but the log has them reversed`,
      });
    last.set(send.process, send);
  }
  return anomalies;
}

/** A value precedes another that was acknowledged before it was sent. */
function realtimeOrder({ partition, history }: CheckInput): Anomaly[] {
  const sends = sendsByInvocation(history);
  const byInvocation = [...sends].sort((a, b) => a.invokedMs - b.invokedMs);
  const byCompletion = [...sends].sort((a, b) => a.completedMs - b.completedMs);
  const anomalies: Anomaly[] = [];
  let highest: Send | undefined;
  let next = 0;
  for (const send of byInvocation) {
    for (; (byCompletion[next]?.completedMs ?? Infinity) < send.invokedMs; next++) {
      const done = byCompletion[next];
      if (done !== undefined && (highest === undefined || offsetOf(done) > offsetOf(highest)))
        highest = done;
    }
    if (highest !== undefined && offsetOf(send) <= offsetOf(highest))
      anomalies.push({
        name: 'realtime-order',
        partition,
        evidence: `${send.value} precedes ${highest.value}, which was acknowledged before it was sent`,
      });
  }
  return anomalies;
}

/** Two brokers acknowledged writes in the same leader epoch. */
function doubleLeader({ partition, history }: CheckInput): Anomaly[] {
  const leaders = new Map<number, number>();
  const anomalies: Anomaly[] = [];
  for (const { leader, leaderEpoch } of sendsByInvocation(history)) {
    if (leader === undefined || leaderEpoch === undefined) continue;
    const known = leaders.getOrInsert(leaderEpoch, leader);
    if (known !== leader)
      anomalies.push({
        name: 'double-leader',
        partition,
        evidence: `brokers ${known} and ${leader} both led in epoch ${leaderEpoch}`,
      });
  }
  return anomalies;
}

/** Acknowledged sends that have an offset, in invocation order. */
function sendsByInvocation(history: History): Send[] {
  return history
    .filter((operation) => operation.kind === 'send')
    .filter(({ outcome, offset }) => outcome === 'ok' && offset !== undefined)
    .sort((a, b) => a.invokedMs - b.invokedMs);
}

function offsetOf(send: Send): number {
  return send.offset ?? -1;
}
