/**
 * Verifies a leader's log before a reassignment deletes other replicas, which may have the only intact
 * copy of a batch (rule verify-before-deleting). Damage is repaired from those replicas first.
 *
 * It reads one log at a time, at the rate of a reassignment. A log with damage does not hold up others.
 */
import type { PartitionState } from '../../../proto/metadata/records.ts';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import type { LogMaintenance } from '../log-maintenance.ts';
import type { PartitionDriver, ReplicaNode } from '../partition-driver.ts';
import type { LogVerification } from '../replica-status.ts';
import type { BatchRepairs } from './batch-repairs.ts';

interface Services {
  readonly maintenance: Pick<LogMaintenance, 'scrub'>;
  readonly batchRepairs: Pick<BatchRepairs, 'conditionOf'>;
  /** Resolves once the damage that a scrub has found has reached `batchRepairs`. */
  settled(): Promise<void>;
}

/** Paces the retries of a scan, the checks of a repair and the reports to the controller. */
const roundsPerSecond = 2;

export class LogVerifier {
  readonly #node: ReplicaNode;
  readonly #logger: Logger;
  readonly #services: Services;
  readonly #running = new Map<PartitionDriver, Run>();
  readonly #turn = new Semaphore(1);

  constructor(node: ReplicaNode, logger: Logger, services: Services) {
    this.#node = node;
    this.#logger = logger;
    this.#services = services;
  }

  /** Starts or stops the verification of a replica, to match its partition's metadata. */
  update(driver: PartitionDriver, { needsVerification, leader, removing }: PartitionState): void {
    const isNeeded = needsVerification && leader === driver.state.self && !driver.isStopped;
    if (!isNeeded || removing.includes(leader)) return this.cancel(driver);
    if (this.#running.has(driver)) return;
    const { clock } = this.#node;
    const run = {
      progress: { checkedBytes: 0, isDamaged: false },
      reads: new TokenBucket(clock, Number.POSITIVE_INFINITY),
      rounds: new TokenBucket(clock, roundsPerSecond),
    };
    this.#running.set(driver, run);
    driver.status.verification = run.progress;
    this.#verify(driver, run).catch((error: unknown) => this.#node.fail(error));
  }

  cancel(driver: PartitionDriver): void {
    const run = this.#running.get(driver);
    if (run === undefined) return;
    run.reads.close();
    run.rounds.close();
    this.#running.delete(driver);
    driver.status.verification = undefined;
  }

  async #verify(driver: PartitionDriver, run: Run): Promise<void> {
    let isScanned = false;
    for (; !run.reads.isClosed; await run.rounds.take(1)) {
      isScanned ||= await this.#turn.run(() => this.#scan(driver, run));
      const condition = this.#services.batchRepairs.conditionOf(driver.log);
      run.progress.isDamaged = condition === 'damaged';
      const epoch = driver.leadership?.epoch;
      if (isScanned && condition === 'intact' && epoch !== undefined && !run.reads.isClosed)
        this.#node.controller.reportVerified(driver, epoch);
    }
  }

  /** Returns false if the log could not be read. */
  async #scan(driver: PartitionDriver, { progress, reads }: Run): Promise<boolean> {
    if (reads.isClosed) return false;
    const setRate = (): void => reads.setRate(this.#node.streams.reassignmentBytesPerSecond);
    const onChecked = (_end: number, bytes: number): void => {
      progress.checkedBytes += bytes;
      setRate();
    };
    setRate();
    progress.checkedBytes = 0;
    try {
      // A scrub ends at the checkpoint.
      await driver.log.checkpoints.flush();
      await this.#services.maintenance.scrub(driver, reads, { onChecked });
      await this.#services.settled();
      return true;
    } catch (error) {
      const { topicId, partition } = driver;
      const message = 'Cannot read a log to verify it, so a reassignment waits; will retry.';
      if (!reads.isClosed)
        this.#logger.warn('log-verification-failed', message, {
          topicId,
          partition,
          error: String(error),
        });
      return false;
    }
  }
}

/** One verification. Closing its buckets ends it. */
interface Run {
  readonly progress: LogVerification;
  readonly reads: TokenBucket;
  readonly rounds: TokenBucket;
}
