/**
 * Probes are single writes whose outcome a lesson shows. Their values carry a prefix, so that
 * `verifyReplicas` can check them separately from the background load.
 */
import type { Acks, Client, Receipt } from '../../../../client/index.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { TopicPartition } from '../../../../proto/model/ids.ts';
import { type FoundRecord, History, type Verdict } from '../../../testing/history.ts';
import type { Claims } from './claims.ts';
import type { LessonCluster } from './lesson-cluster.ts';

export interface ProbeOptions {
  readonly acks: Acks;
  /** Delivery timeout, 10 s by default. Lower it for a write that is expected to be rejected. */
  readonly timeoutMs?: number;
  /** Set to false when no controller is available to allocate a producer ID. */
  readonly idempotent?: boolean;
}

export interface ProbeResult {
  /** `acknowledged`, or the error code and outcome, such as `LEASE_LOST, not-written`. */
  readonly text: string;
  /** The same for narration, such as `is refused with LEASE_LOST, and not written`. */
  readonly phrase: string;
  readonly receipt: Receipt | undefined;
  readonly latencyMs: number;
}

const prefix = 'probe ';

export class Probes {
  readonly history = new History();
  readonly #cluster: LessonCluster;

  constructor(cluster: LessonCluster) {
    this.#cluster = cluster;
  }

  /** Sends one record and waits for its outcome. */
  async send(
    client: Client,
    target: TopicPartition,
    { acks, timeoutMs = 10_000, idempotent = true }: ProbeOptions,
  ): Promise<ProbeResult> {
    const value = this.history.next(acks);
    const producer = client.producer({
      acks,
      idempotent,
      deliveryTimeoutMs: timeoutMs,
      closeTimeoutMs: 1,
    });
    const startMs = performance.now();
    const result = (text: string, phrase: string, receipt?: Receipt): ProbeResult => ({
      text,
      phrase,
      receipt,
      latencyMs: performance.now() - startMs,
    });
    try {
      const receipt = await this.#cluster.send(
        producer,
        { ...target, value: prefix + value },
        acks,
      );
      this.history.acknowledged(value, receipt.offset);
      return result('acknowledged', 'is acknowledged', receipt);
    } catch (caught) {
      const { code, outcome, details } = HighwaterError.from(caught);
      this.history.failed(value, outcome);
      const cause = details['lastCode'] ?? code;
      const phrase =
        outcome === 'not-written'
          ? `is refused with ${cause}, and not written`
          : 'is never acknowledged, so the producer cannot know whether it was written';
      return result(`${cause}, ${outcome}`, phrase);
    } finally {
      await producer.close();
    }
  }

  /** Separates the probes from the load, removing their prefix. */
  static split(found: readonly FoundRecord[]): { load: FoundRecord[]; probes: FoundRecord[] } {
    const load: FoundRecord[] = [];
    const probes: FoundRecord[] = [];
    for (const record of found) {
      const { offset, value } = record;
      if (value.subarray(0, prefix.length).toString() === prefix)
        probes.push({ offset, value: value.subarray(prefix.length) });
      else load.push(record);
    }
    return { load, probes };
  }
}

/** The outcomes reported to the background load and to the probes. */
interface WriteOutcomes {
  readonly load?: History;
  readonly probes?: Probes;
}

/** Reads every replica and claims that no record is lost, duplicated, altered or reordered. */
export async function verifyReplicas(
  claims: Claims,
  cluster: LessonCluster,
  outcomes: WriteOutcomes,
): Promise<{ readonly acknowledged: number }> {
  const total = { acknowledged: 0, lost: 0, duplicated: 0, unexpected: 0, wrong: 0 };
  for (const { id } of cluster.brokers) {
    const [load, probes] = await verifyReplica(cluster, id, outcomes);
    total.acknowledged = load.acknowledged + probes.acknowledged;
    total.lost = Math.max(total.lost, load.lost + probes.lost);
    total.duplicated = Math.max(total.duplicated, load.duplicated + probes.duplicated);
    total.unexpected = Math.max(total.unexpected, load.unexpected + probes.unexpected);
    for (const { damaged, misplaced } of [load, probes])
      total.wrong = Math.max(total.wrong, damaged + misplaced);
  }
  claims.atLeast('The cluster acknowledged {record}.', total.acknowledged, 1);
  claims.equals('Every replica has every acknowledged record.', total.lost, 0);
  claims.equals('No record was duplicated.', total.duplicated, 0);
  claims.equals('No refused record was written.', total.unexpected, 0);
  claims.equals('No record was altered or reordered.', total.wrong, 0);
  return total;
}

async function verifyReplica(
  cluster: LessonCluster,
  node: number,
  { load = new History(), probes }: WriteOutcomes,
): Promise<[Verdict, Verdict]> {
  const probed = probes?.history ?? new History();
  const parts = Probes.split(await cluster.readCaughtUp(cluster.target, node));
  return [load.check(parts.load), probed.check(parts.probes)];
}
