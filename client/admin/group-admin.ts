/** Consumer groups as an operator sees them: who is in them, what they hold, how far behind they are. */
import {
  type DescribeGroupResponse,
  type GroupLag,
  groupService,
  type ListGroupsResponse,
  type TopicPartitions,
} from '../../proto/generated/highwater/v1/group.ts';
import type { Broker } from '../../proto/generated/highwater/v1/metadata.ts';
import { groupsTopic } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { forwardAbort } from '../../proto/runtime/abort.ts';
import type { ClientContext } from '../client-context.ts';
import { CoordinatorClient } from '../consumer/group-line.ts';
import { withJson } from '../json.ts';
import { addressOf, type ClusterView } from '../metadata/cluster-view.ts';
import { rejectUnknownOptions, validateOptions } from '../validation.ts';
import { sleep } from '../waiting.ts';
import type { CallLimits } from './admin-calls.ts';
import { completeLags } from './group-lags.ts';
import { type GroupReset, type GroupResetStep, resetGroup } from './group-reset.ts';

export interface GroupSummaryInfo {
  readonly group: string;
  /** `empty`, `reconciling` or `stable`. */
  readonly state: string;
  readonly members: number;
}

export interface GroupInfo extends Omit<GroupSummaryInfo, 'members'> {
  readonly generation: bigint;
  readonly assignor: string;
  readonly members: readonly GroupMemberInfo[];
  readonly partitions: readonly GroupPartitionInfo[];
}

export interface GroupMemberInfo {
  readonly member: string;
  readonly instance: string;
  readonly clientHost: string;
  /** What it holds, as `topic/partition`. */
  readonly held: readonly string[];
  /** What it is to hold in the end. */
  readonly target: readonly string[];
}

/** One partition of a group. Undefined: nothing was committed, or nobody could tell. */
export interface GroupPartitionInfo {
  readonly topic: string;
  readonly partition: number;
  readonly member: string;
  readonly committed: bigint | undefined;
  readonly highWatermark: bigint | undefined;
  readonly lagRecords: bigint | undefined;
  /** Of the batches that hold the records that are left; only where the coordinator has a replica in sync, and the time to read it. */
  readonly lagBytes: number | undefined;
  /** How long the first record that is left has been waiting; on the same terms as the bytes, but either may be missing alone. */
  readonly lagMs: number | undefined;
}

interface PageAsked {
  readonly after: string;
  readonly deadlineMs: number;
  readonly signal: AbortSignal | undefined;
}

const timeoutMsDefault = 30_000;
/** A broker that lives tells its groups at once, and one that does not is fenced by then. */
const listMsDefault = 10_000;
/** Before all are asked again where no broker has told some groups. */
const moveMs = 100;
/** Of the longest names less than 3 MB. */
const listedAtOnce = 10_000;

export class GroupAdmin {
  readonly #parts: ClientContext;

  constructor(parts: ClientContext) {
    this.#parts = parts;
  }

  /**
   * All groups: every broker tells of those that it coordinates. All are asked for each page, so that a group
   * is not missed because it went to a broker that had told its last.
   */
  async list(limits: CallLimits = {}): Promise<GroupSummaryInfo[]> {
    const { runtime: machine, metadata } = this.#parts;
    const { timeoutMs = listMsDefault } = validateOptions(limits, 'limits');
    const deadlineMs = machine.clock.now() + timeoutMs;
    const groups = new Map<string, GroupSummaryInfo>();
    let after: string | undefined = '';
    while (after !== undefined) {
      const asking: PageAsked = { after, deadlineMs, signal: limits.signal };
      const isLed = await metadata.waitFor(isCoordinated, deadlineMs, limits.signal);
      if (!isLed) throw uncoordinated();
      const brokers = [...metadata.view.brokers.values()].filter((broker) => !broker.fenced);
      const pages = await Promise.all(brokers.map((broker) => this.#coordinatedBy(broker, asking)));
      // The groups of one that has gone meanwhile are coordinated by others now, which have to be asked anew.
      if (!pages.every((page) => page !== undefined)) continue;
      if (haveGap(pages)) {
        await this.#awaitMove(asking);
        continue;
      }
      for (const page of pages) for (const one of page.groups) groups.set(one.group, one);
      after = wholeUpTo(pages);
    }
    return [...groups.values()].sort((a, b) => (a.group < b.group ? -1 : 1));
  }

  describe(group: string, limits: CallLimits = {}): Promise<GroupInfo> {
    const { clock } = this.#parts.runtime;
    return this.#call(group, limits, async (line, ms, signal) => {
      const bounds = { clock, deadlineMs: clock.now() + ms, signal };
      const response = await line.call(groupService.describeGroup, { group }, ms);
      return groupInfo(response, await completeLags(this.#parts, response.lags, bounds));
    });
  }

  /** Deletes a group without members, with its offsets. */
  async delete(group: string, limits: CallLimits = {}): Promise<void> {
    const request = { group, requestId: this.#parts.calls.requestId() };
    try {
      await this.#call(group, limits, (line, ms) =>
        line.call(groupService.deleteGroup, request, ms),
      );
    } catch (caught) {
      const { code, mayHaveBeenApplied } = HighwaterError.from(caught);
      // An earlier attempt, whose answer was lost, has done it.
      if (code !== 'UNKNOWN_GROUP' || !mayHaveBeenApplied) throw caught;
    }
  }

  /** Moves the committed offsets of a group without members; returns what was, or would be, moved. */
  reset(group: string, reset: GroupReset, limits: CallLimits = {}): Promise<GroupResetStep[]> {
    return this.#call(group, limits, (line, timeoutMs, signal) =>
      resetGroup(this.#parts, line, { group, reset, timeoutMs, signal }),
    );
  }

  /** Some groups were on their way between two brokers, or are with one that this client takes for fenced. */
  async #awaitMove({ deadlineMs, signal }: PageAsked): Promise<void> {
    const { runtime: machine, metadata } = this.#parts;
    if (machine.clock.now() + moveMs >= deadlineMs) throw uncoordinated();
    metadata.requestUpdate();
    await sleep(machine.clock, moveMs, signal);
  }

  /** Undefined once the broker is fenced: nobody waits for its answer then. */
  async #coordinatedBy(
    broker: Broker,
    { after, deadlineMs, signal }: PageAsked,
  ): Promise<ListGroupsResponse | undefined> {
    const { calls, runtime: machine, metadata } = this.#parts;
    const isGone = (): boolean => metadata.view.brokers.get(broker.nodeId)?.fenced !== false;
    const gone = new AbortController();
    const stopWatching = metadata.onChange(() => {
      if (isGone()) gone.abort();
    });
    const stopListening = forwardAbort(gone, signal);
    try {
      return await calls.call(
        groupService.listGroups,
        { after, maxGroups: listedAtOnce },
        { timeoutMs: deadlineMs - machine.clock.now(), signal: gone.signal },
        () => addressOf(broker),
      );
    } catch (caught) {
      if (isGone() && signal?.aborted !== true) return undefined;
      const { code, message } = HighwaterError.from(caught);
      const text = `node ${broker.nodeId} does not tell which groups it coordinates: ${message}`;
      throw new HighwaterError(code, text, { cause: caught });
    } finally {
      stopWatching();
      stopListening();
    }
  }

  async #call<Answer>(
    group: string,
    limits: CallLimits,
    ask: (line: CoordinatorClient, timeoutMs: number, signal: AbortSignal) => Promise<Answer>,
  ): Promise<Answer> {
    const { signal = new AbortController().signal, timeoutMs = timeoutMsDefault } =
      checkedLimits(limits);
    const line = new CoordinatorClient(this.#parts, group, signal);
    try {
      return await ask(line, timeoutMs, signal);
    } finally {
      line.close();
    }
  }
}

/** A dry run that was asked for here would not be one. */
function checkedLimits(limits: CallLimits): CallLimits {
  rejectUnknownOptions(
    validateOptions(limits, 'limits'),
    { timeoutMs: true, signal: true },
    'limits',
  );
  return limits;
}

/** True if somebody leads each partition of the log of groups. */
function isCoordinated({ topicsByName }: ClusterView): boolean {
  const partitions = topicsByName.get(groupsTopic)?.partitions ?? [];
  return partitions.every(({ leader }) => leader !== undefined);
}

function uncoordinated(): HighwaterError {
  return new HighwaterError('LEADER_NOT_AVAILABLE', 'some groups have no coordinator');
}

/** True if every broker has left out the same partition of the log of groups. */
function haveGap([first, ...others]: readonly ListGroupsResponse[]): boolean {
  const isLeftOut = (one: number): boolean => others.every(({ leftOut }) => leftOut.includes(one));
  return first?.leftOut.some(isLeftOut) === true;
}

/** The name up to which every broker has told its groups; undefined: to their end. */
function wholeUpTo(pages: readonly ListGroupsResponse[]): string | undefined {
  const ends = pages.flatMap(({ groups, hasMore }) => (hasMore ? groups.slice(-1) : []));
  return ends.map(({ group }) => group).sort()[0];
}

function groupInfo(response: DescribeGroupResponse, lags: readonly GroupLag[]): GroupInfo {
  const { group, state, generation, assignor, members } = response;
  return withJson({
    group,
    state,
    generation: BigInt(generation),
    assignor,
    members: members.map(({ member, instance, clientHost, owned, assigned }) => ({
      member,
      instance,
      clientHost,
      held: names(owned),
      target: names(assigned),
    })),
    partitions: lags.map(partitionInfo),
  });
}

function partitionInfo(lag: GroupLag): GroupPartitionInfo {
  const { topic, topicId, partition, member, lagMs } = lag;
  return withJson({
    topic: topic === '' ? topicId : topic,
    partition,
    member,
    committed: wide(lag.committedOffset),
    highWatermark: wide(lag.highWatermark),
    lagRecords: wide(lag.lagRecords),
    lagBytes: lag.lagBytes,
    lagMs,
  });
}

function names(parts: readonly TopicPartitions[]): string[] {
  return parts.flatMap(({ topic, partitions }) => partitions.map((one) => `${topic}/${one}`));
}

function wide(value: number | undefined): bigint | undefined {
  return value === undefined ? undefined : BigInt(value);
}
