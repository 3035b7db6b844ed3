import { nodeList } from '../../client/admin/blockers.ts';
import { copiesData, type PlannedMove } from '../../client/admin/core/spread-plan.ts';
import { isBlocked, type ReassignmentInfo } from '../../client/admin/reassignments.ts';
import type { Client } from '../../client/client.ts';
import { abbreviateList, formatPartition } from '../../client/metadata/cluster-view.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { type CommandContext, commandClock } from '../lib/command-line/command.ts';
import type { Output } from '../lib/command-line/output.ts';
import { pollIntervalMs } from '../lib/command-line/progress.ts';

/** Consecutive blocked polls to tolerate, since a fenced node may be about to return. */
const maxBlockedPolls = 20;
/** Polls without output before a reminder is printed. */
const maxSilentPolls = 120;
/** Errors specific to one reassignment: its replicas changed, or its topic or broker is gone. */
const skippableErrors = ['INVALID_REASSIGNMENT', 'UNKNOWN_TOPIC', 'UNKNOWN_PARTITION'];

/** Starts planned reassignments with limited concurrency and reports the progress of each. */
export class ReassignmentRunner {
  readonly #client: Client;
  readonly #output: Output;
  readonly #maxConcurrent: number;
  readonly #resumeCommand: string;
  #planned: PlannedMove[] = [];
  /** Keyed by `topic/partition`. Includes reassignments started by other clients. */
  #running = new Map<string, ReassignmentInfo>();
  /** Partitions whose current blocker has been reported. */
  readonly #reportedBlocked = new Set<string>();
  #startedCount = 0;
  /** Whether the last poll started nothing and found every running reassignment blocked. */
  #isStuck = false;
  #silentPolls = 0;

  constructor(client: Client, output: Output, maxConcurrent: number, resumeCommand: string) {
    this.#resumeCommand = resumeCommand;
    this.#client = client;
    this.#output = output;
    this.#maxConcurrent = maxConcurrent;
  }

  get startedCount(): number {
    return this.#startedCount;
  }

  /** Runs `moves` until no reassignment is left, or until all are blocked, which it reports. */
  async execute(
    moves: readonly PlannedMove[],
    context: CommandContext,
  ): Promise<'immediate' | 'waited' | 'blocked'> {
    this.#planned = [...moves];
    let blockedPolls = 0;
    let hasWaited = false;
    while (await this.#poll(context.signal)) {
      hasWaited = true;
      blockedPolls = this.#isStuck ? blockedPolls + 1 : 0;
      if (blockedPolls > maxBlockedPolls) {
        this.reportUnfinished();
        return 'blocked';
      }
      await sleep(commandClock(context), pollIntervalMs, context.signal);
    }
    return hasWaited ? 'waited' : 'immediate';
  }

  /** Refreshes progress and starts as many reassignments as allowed. Returns false when done. */
  async #poll(signal: AbortSignal): Promise<boolean> {
    const startedBefore = this.#startedCount;
    this.#update(await this.#client.admin.listReassignments({ signal }));
    // Blocked reassignments free their slot. Skip targets with a full disk, or everything planned
    // for them would start and then compete for any space that is freed.
    const fullNodes = new Set([...this.#running.values()].flatMap((move) => move.fullDiskNodes));
    for (;;) {
      const index = this.#planned.findIndex((move) => !addsReplicaOn(move, fullNodes));
      const next = this.#planned[index];
      // Reordering replicas copies no data, so it needs no slot.
      if (next === undefined || (copiesData(next) && !this.#hasFreeSlot())) break;
      await this.#start(next, signal);
      this.#planned.splice(index, 1);
    }
    const running = [...this.#running.values()];
    this.#isStuck = this.#startedCount === startedBefore && running.every(isBlocked);
    if (++this.#silentPolls > maxSilentPolls) this.#report(`still running: ${this.#statusLine()}`);
    this.#output.status(running.length === 0 ? '' : this.#statusLine());
    return running.length > 0;
  }

  /** On an early exit, lists the running reassignments and how to cancel or resume. */
  reportUnfinished(): void {
    this.#output.status('');
    if (this.#running.size === 0) return;
    const output = this.#output;
    const fenced = new Set<number>();
    output.note('No more reassignments will be started. These continue in the background:');
    for (const [name, { replicas, waitingFor, blockedReason }] of this.#running) {
      const condition =
        waitingFor.length === 0 ? '' : `, once ${nodeList(waitingFor, ' is', ' are')} back`;
      const reason = blockedReason === undefined ? '' : `; the partition ${blockedReason}`;
      output.note(`  ${name} to ${replicas.join(',')}${condition}${reason}`);
      for (const node of waitingFor) fenced.add(node);
    }
    const cancellable = [...this.#running].flatMap(([name, move]) =>
      move.isAddingReplicas || move.verifiedShare !== undefined ? [name] : [],
    );
    const which = cancellable.length === this.#running.size ? '' : ` of ${cancellable.join(', ')}`;
    if (cancellable.length > 0)
      output.note(
        `To cancel one${which}, run "highwater cluster reassign TOPIC/PARTITION --cancel".`,
      );
    for (const node of fenced)
      output.note(`If node ${node} is permanently lost, run "highwater cluster remove ${node}".`);
    output.note(`Run ${this.#resumeCommand} again to continue.`);
  }

  /** Blocked reassignments copy no data, so they do not count towards the limit. */
  #hasFreeSlot(): boolean {
    const copying = [...this.#running.values()].filter((move) => !isBlocked(move));
    return copying.length < this.#maxConcurrent;
  }

  #update(current: readonly ReassignmentInfo[]): void {
    const before = this.#running;
    this.#running = new Map(current.map((info) => [formatPartition(info), info]));
    let left = this.#running.size + this.#planned.length;
    const finished = [...before].filter(([name]) => !this.#running.has(name));
    left += finished.length;
    for (const [name, move] of finished)
      this.#report(`${name}: ${this.#describeOutcome(move)}, ${--left} left`);
    for (const [name, { replicas, waitingFor, blockedReason }] of this.#running) {
      const previous = before.get(name);
      if (previous === undefined)
        this.#report(`${name}: already being reassigned to ${replicas.join(',')}`);
      if (waitingFor.length > 0 && previous?.waitingFor.join() !== waitingFor.join())
        this.#report(
          `${name}: waiting for ${nodeList(waitingFor, ', which is', ', which are')} fenced`,
        );
      // Report a blocker only on its second poll: every leadership transfer is briefly leaderless.
      if (blockedReason === undefined || blockedReason !== previous?.blockedReason)
        this.#reportedBlocked.delete(name);
      else if (!this.#reportedBlocked.has(name)) {
        this.#reportedBlocked.add(name);
        this.#report(`${name} ${blockedReason}`);
      }
    }
  }

  /** Uses cached metadata, which listing the reassignments has just refreshed. */
  #describeOutcome(move: ReassignmentInfo): string {
    const replicas = this.#client.replicasOf(move)?.join(',');
    if (replicas === undefined) return 'topic deleted';
    return replicas === move.replicas.join(',')
      ? 'done'
      : `cancelled or superseded; replicas are ${replicas}`;
  }

  async #start({ topic, partition, from, to }: PlannedMove, signal: AbortSignal): Promise<void> {
    const name = formatPartition({ topic, partition });
    const move = {
      topic,
      partition,
      replicas: to,
      waitingFor: [],
      fullDiskNodes: [],
      isAddingReplicas: copiesData({ from, to }),
    };
    const wasRunning = this.#running.has(name);
    // Track it before the call, so that it is also listed after an interrupt during the call.
    const isReordering = !move.isAddingReplicas && to.length === from.length;
    if (!isReordering && !wasRunning) this.#running.set(name, move);
    try {
      // The plan may be hours old. Without `expectedReplicas`, it could drop replicas added since.
      await this.#client.admin.reassignPartition({ topic, partition }, to, {
        expectedReplicas: from,
        signal,
      });
      this.#startedCount++;
      this.#report(`${name}: ${from.join(',')} → ${to.join(',')}`);
    } catch (caught) {
      const { code, message, mayHaveBeenApplied } = HighwaterError.from(caught);
      if (!mayHaveBeenApplied && !wasRunning) this.#running.delete(name);
      if (!skippableErrors.includes(code)) throw caught;
      this.#report(`skipped: ${message}`);
    }
  }

  #report(line: string): void {
    this.#silentPolls = 0;
    this.#output.note(line);
  }

  #statusLine(): string {
    const names = Array.from(this.#running, ([name, { verifiedShare: share }]) =>
      share === undefined ? name : `${name} (${Math.floor(100 * share)}% verified)`,
    );
    return `reassigning ${abbreviateList(names)}, ${this.#planned.length} queued`;
  }
}

function addsReplicaOn({ from, to }: PlannedMove, nodes: ReadonlySet<number>): boolean {
  return to.some((node) => nodes.has(node) && !from.includes(node));
}
