/**
 * S8: the watermark of a leader never goes back within its epoch, lies within its log, and is nowhere
 * above what a member of the maximal ISR has stored, the ones that are down included. A leader that has
 * not heard yet that a member was moved away may count on what that one had stored before it deleted its log;
 * so may one that stood still, on the report of a process of whose successor on an empty disk it has not heard.
 */
import type { ReplicaChange, ReplicaChecker, ReplicaWatch } from '../cluster/replica-watch.ts';
import { Violation } from '../world.ts';
import { Losses } from './losses.ts';
import { maximalIsr } from './maximal-isr.ts';
import { mayGoBack } from './own-cuts.ts';

type WasMovedAfter = (place: string, node: number, partitionEpoch: number) => boolean;

export class Watermark implements ReplicaChecker {
  readonly #watch: Pick<ReplicaWatch, 'latest'>;
  readonly #wasMovedAfter: WasMovedAfter;
  readonly #losses: Losses;
  /** By `place@node`: the most that its earlier logs had stored. */
  readonly #storedEarlier = new Map<string, number>();

  constructor(
    watch: Pick<ReplicaWatch, 'latest'>,
    wasMovedAfter: WasMovedAfter = () => false,
    losses = new Losses(),
  ) {
    this.#watch = watch;
    this.#wasMovedAfter = wasMovedAfter;
    this.#losses = losses;
  }

  changed({ replica, before, earlier }: ReplicaChange): void {
    const { driver, watermark, end, node, place } = replica;
    if (earlier !== undefined && earlier.stored > this.#hadStored(place, node))
      this.#storedEarlier.set(`${place}@${node}`, earlier.stored);
    const who = `node ${node} ${place}`;
    if (watermark > end)
      throw new Violation('watermark', `${who}: ${watermark} above the log's end ${end}`);
    if (before !== undefined && watermark < before.watermark && !mayGoBack(replica, before))
      throw new Violation('watermark', `${who}: back from ${before.watermark} to ${watermark}`);
    const { role } = replica;
    const hasRisen = before?.role === role && watermark > before.watermark;
    if (role.kind !== 'leader' || !hasRisen) return;
    // It has not heard of an unclean election, after which members cut what they had reported.
    if (this.#losses.lostFrom(place, role.epoch) < Infinity) return;
    for (const member of maximalIsr(replica)) {
      const other = this.#watch.latest(place, member);
      if (other === undefined || other.driver.state.log.stored >= watermark) continue;
      const wasMoved = this.#wasMovedAfter(place, member, role.committed.partitionEpoch);
      const counted = role.followers.get(member)?.brokerEpoch ?? Infinity;
      const known = driver.state.metadata?.replicas.find(({ nodeId }) => nodeId === member);
      const isUnheard = counted < other.driver.state.brokerEpoch && known?.brokerEpoch === counted;
      if ((wasMoved || isUnheard) && this.#hadStored(place, member) >= watermark) continue;
      const { stored } = other.driver.state.log;
      throw new Violation('watermark', `${who}: ${watermark}, but node ${member} stored ${stored}`);
    }
  }

  #hadStored(place: string, node: number): number {
    return this.#storedEarlier.get(`${place}@${node}`) ?? 0;
  }
}
