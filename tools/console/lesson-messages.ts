/**
 * The lessons of `highwater demo`, as the web console and a recorded report see them. A run is a
 * list of facts that only grows. Facts come from several processes, so they are not in time order.
 */

/** A setting that the user may change. The first value is the default. */
export interface LessonChoice {
  readonly name: string;
  readonly label: string;
  readonly values: readonly [string, ...string[]];
}

export interface LessonInfo {
  readonly name: string;
  readonly title: string;
  /** The claim in one sentence. */
  readonly summary: string;
  readonly choices?: readonly LessonChoice[];
}

/** The value of every choice of a lesson, by name. */
export type Choices = Readonly<Record<string, string>>;

/** Only `holds` and `fails` say anything about the claim. */
export type LessonOutcome = 'holds' | 'fails' | 'timed-out' | 'error' | 'cancelled';

export const outcomeSentences: Readonly<Record<LessonOutcome, string>> = {
  holds: 'The claim holds.',
  fails: 'The claim does not hold.',
  'timed-out': 'The lesson ran out of time, so there is no verdict.',
  error: 'The lesson stopped with an error, so there is no verdict.',
  cancelled: 'The lesson was cancelled.',
};

export interface RunSummary {
  readonly id: string;
  readonly lesson: string;
  readonly choices: Choices;
  readonly status: LessonOutcome | 'running';
}

/** Response of /api/lessons. It lists the latest run for each set of choices, oldest first. */
export interface LessonsResponse {
  readonly lessons: readonly LessonInfo[];
  readonly runs: readonly RunSummary[];
}

/** Response of /api/lessons/facts. */
export interface FactsResponse {
  readonly facts: readonly Fact[];
  readonly isRunning: boolean;
}

export interface RecordedRun {
  readonly choices: Choices;
  readonly facts: readonly Fact[];
}

/** The data in the file that `highwater demo --record` writes. */
export interface LessonReport {
  readonly lesson: LessonInfo;
  readonly runs: readonly RecordedRun[];
}

export type Fact =
  | Narration
  | Focus
  | Members
  | NodeCondition
  | LinkState
  | Message
  | Arrival
  | Totals
  | Read
  | PartitionState
  | ReplicaState
  | LogReport
  | Election
  | Truncation
  | Acknowledgements
  | Audit
  | Failover
  | Plot
  | Point
  | Bars
  | Figure
  | Verdict;

export type FactOf<Kind extends Fact['kind']> = Extract<Fact, { readonly kind: Kind }>;

interface Timed<Kind> {
  readonly kind: Kind;
  /** Since the lesson began, on a monotonic clock that all of its processes share. */
  readonly atMs: number;
}

interface AboutPartition<Kind> extends Timed<Kind> {
  /** Labels the cluster, in a lesson that has several. Otherwise empty. */
  readonly cluster: string;
  /** Such as `orders/0`. */
  readonly partition: string;
}

/** The lesson does a `fault` or `repair`. The cluster reports an `event`, `loss` or `election`. */
export type NarrationStyle =
  | 'chapter'
  | 'step'
  | 'explanation'
  | 'observation'
  | 'fault'
  | 'repair'
  | 'event'
  | 'loss'
  | 'election';

export interface Narration extends Timed<'narration'> {
  readonly style: NarrationStyle;
  readonly text: string;
  /** The partitions or the cluster that the text is about, where that is not obvious. */
  readonly subject?: string | undefined;
  /** Why it happened, for someone who selects it. */
  readonly why?: string | undefined;
}

/** From now on, only these partitions matter. The values are their captions. */
interface Focus extends Timed<'focus'> {
  readonly captions: Readonly<Record<string, string>>;
}

/** What the lesson has done to a node. */
export interface NodeCondition extends Timed<'node'> {
  readonly cluster: string;
  readonly node: number;
  readonly condition:
    | 'running'
    | 'killed'
    | 'powered off'
    | 'stopped'
    | 'starting'
    | 'frozen'
    | 'isolated'
    | 'throttled'
    | 'cut off'
    | 'slow disk';
}

/** A node's ID, or a client. */
export type Party = number | 'producer' | 'consumer';

/** The parties of a cluster, and which of its controllers believe that they are active. */
export interface Members extends Timed<'members'> {
  readonly cluster: string;
  readonly brokers: readonly number[];
  readonly controllers: readonly number[];
  readonly activeControllers: readonly number[];
  readonly clients: readonly Extract<Party, string>[];
}

/** One direction of a link. Without such a fact, it works and adds no delay. */
export interface LinkState extends Timed<'link'> {
  readonly cluster: string;
  readonly from: Party;
  readonly to: Party;
  readonly condition: 'working' | 'slow' | 'cut';
  /** On top of the network's own delay. */
  readonly delayMs: number;
}

/** A message has left. Only the lab records messages. */
export interface Message extends Timed<'message'> {
  readonly id: number;
  readonly from: Party;
  readonly to: Party;
  /** `control` is an ISR change, or news of a new ISR or leader. */
  readonly type: 'records' | 'ack' | 'refusal' | 'watermark' | 'control' | 'election' | 'heartbeat';
  /** A few characters to draw on it, such as the names of its records. */
  readonly label: string;
  /** One sentence, with its real numbers. */
  readonly text: string;
  /** The level that a producer asks for. */
  readonly acks?: string;
  /** The records that it carries. Their leader epoch is -1 until a leader has appended them. */
  readonly records?: readonly NamedRecord[];
  /** When it should arrive. It takes longer if its link is cut or its receiver is frozen. */
  readonly dueMs: number;
}

export interface NamedRecord {
  readonly name: string;
  readonly offset: number;
  readonly leaderEpoch: number;
}

/** A message has reached its receiver, or never will. */
export interface Arrival extends Timed<'arrival'> {
  readonly id: number;
  readonly isDropped: boolean;
}

/** The counts of the lab's records. */
export interface Totals extends Timed<'totals'> {
  readonly sent: number;
  readonly acknowledged: number;
  /** The producer was told that they failed. */
  readonly failed: number;
  readonly read: number;
  /** They were acknowledged, and a later leader lacks them, or every replica does. */
  readonly lost: number;
}

/** The lab's consumer has read the whole log once. */
interface Read extends Timed<'read'> {
  readonly readFrom: 'leader' | number;
  readonly consistency: string;
  readonly names: readonly string[];
  /** The records that it lacks, although they were acknowledged before it began. */
  readonly missed: readonly string[];
  readonly tookMs: number;
}

/** The metadata that the controllers have committed. */
export interface PartitionState extends AboutPartition<'partition'> {
  readonly leader: number | null;
  readonly leaderEpoch: number;
  readonly partitionEpoch: number;
  readonly replicas: readonly number[];
  readonly isr: readonly number[];
  readonly elr: readonly number[];
  readonly minInsyncReplicas: number;
}

/** What a replica says about itself. A node that is cut off can disagree with the controllers. */
export interface ReplicaState extends AboutPartition<'replica'> {
  readonly node: number;
  /** The epoch that it leads, or null. */
  readonly leadingEpoch: number | null;
  /** The size of the ISR as a leader knows it, or 0. */
  readonly isrSize: number;
  readonly logEnd: number;
  readonly storedEnd: number;
  readonly watermark: number;
  /** Where the records of each leader epoch begin, oldest first. */
  readonly epochs: readonly (readonly [epoch: number, startOffset: number])[];
}

export interface Candidate {
  readonly node: number;
  /** The latest epoch in which the replica had everything that the leader started with. */
  readonly verifiedEpoch: number;
  readonly storedEnd: number;
  readonly isSuspect: boolean;
}

/** A replica has sent its report for the election in `leaderEpoch`. */
interface LogReport extends AboutPartition<'report'>, Omit<Candidate, 'isSuspect'> {
  readonly leaderEpoch: number;
}

export interface Election extends AboutPartition<'election'> {
  readonly leader: number;
  readonly leaderEpoch: number;
  /** The reports that the controller had when it decided. */
  readonly candidates: readonly Candidate[];
  /** Why the winner won. */
  readonly explanation: string;
}

export interface Truncation extends AboutPartition<'truncation'> {
  readonly node: number;
  readonly from: number;
  readonly to: number;
}

/** Everything that the lesson's producers have been told so far. */
interface Acknowledgements extends AboutPartition<'acknowledgements'> {
  readonly count: number;
  readonly ranges: readonly (readonly [from: number, to: number])[];
}

export interface AcknowledgedRecord {
  readonly atMs: number;
  readonly acks: string;
  /** The offset and epoch are null at `acks=none`, which gets no response. */
  readonly offset: number | null;
  readonly leaderEpoch: number | null;
  readonly value: string;
}

/** The acknowledged records, compared with the log as it was read back at the end. */
export interface Audit extends AboutPartition<'audit'> {
  readonly acknowledged: number;
  readonly lost: readonly AcknowledgedRecord[];
}

/** Where the time of a failover went. `atMs` is the fault, and each phase follows the last. */
export interface Failover extends AboutPartition<'failover'> {
  readonly formerLeader: number;
  readonly leader: number;
  readonly phases: readonly { readonly name: string; readonly endMs: number }[];
}

interface Plot extends Timed<'plot'> {
  readonly title: string;
  readonly unit: string;
}

interface Point extends Timed<'point'> {
  /** The title of the plot. */
  readonly plot: string;
  readonly series: string;
  readonly value: number;
}

export interface Bars extends Timed<'bars'> {
  readonly title: string;
  readonly unit: string;
  readonly bars: readonly { readonly label: string; readonly value: number }[];
}

/** A headline result, by which runs with different choices are compared. */
interface Figure extends Timed<'figure'> {
  readonly name: string;
  readonly value: string;
}

export interface Claim {
  /** What is being checked, as shown to the user. */
  readonly claim: string;
  readonly expected: string;
  readonly observed: string;
  readonly holds: boolean;
}

export interface Verdict extends Timed<'verdict'> {
  readonly outcome: LessonOutcome;
  readonly claims: readonly Claim[];
  /** The takeaway if the claim holds, or why the lesson did not finish. Otherwise empty. */
  readonly text: string;
}

export function explainFailure({ observed, expected }: Claim): string {
  return `This check failed: the result was ${observed} (expected ${expected}).`;
}

/** Such as `acks=all, failure=crash`. */
export function formatChoices(choices: Choices): string {
  return Object.entries(choices)
    .map(([name, value]) => `${name}=${value}`)
    .join(', ');
}
