import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { withIsrChanges } from '../../../../controller/events/core/isr-changes.ts';
import type { EventDraft, Outcome } from '../../../../controller/state/core/decision.ts';
import { DecisionWorld } from '../../state/decision-world.ts';
import { decideDraw, draws } from '../../state/random-cluster.ts';

/** Keeps the `isr-changed` events as the decision queue completes them. */
class RecordingWorld extends DecisionWorld {
  isrEvents: EventDraft[] | undefined;

  override commit<Response>(outcome: Outcome<Response>): Response {
    if (outcome.kind === 'decided')
      this.isrEvents?.push(
        ...withIsrChanges(this.image, outcome).filter(({ kind }) => kind === 'isr-changed'),
      );
    return super.commit(outcome);
  }
}

function worldWithOrders(): RecordingWorld {
  const world = new RecordingWorld([1, 2, 3, 4], { fenceBatchSize: 1, maxReassignments: 2 });
  world.createTopic('orders', { partitions: 2, replicationFactor: 3 });
  world.isrEvents = [];
  return world;
}

const members = (list: string | number = ''): string => String(list).split(',').sort().join();

describe('ISR changes in the event journal', () => {
  it('include a follower that is fenced before its leader notices, with the cause', () => {
    const world = worldWithOrders();
    const { isr } = world.partition('orders');
    const follower = isr[2] ?? 0;
    world.heartbeat(follower, { diskFailing: true });
    expect(world.isrEvents?.[0]).toMatchObject({
      subject: 'orders/0',
      reason: expect.stringMatching(`^node ${follower} was fenced \\(.*disk`) as string,
      details: { before: isr.join(), isr: isr.slice(0, 2).join() },
    });
  });

  it("form an unbroken chain from a partition's first ISR to its last, whatever happens", {
    tags: 'slow',
  }, async () => {
    const reasons = new Set<string>();
    await fc.assert(
      fc.property(fc.array(draws, { minLength: 30, maxLength: 80, size: 'max' }), (history) => {
        const world = worldWithOrders();
        const { topicId } = world.topic('orders');
        let isr = members(world.partition('orders').isr.join());
        for (const [step, draw] of history.entries()) {
          const outcome = decideDraw(world, draw, step);
          if (outcome === undefined) world.settle();
          else if (outcome.kind === 'decided') world.commit(outcome);
          const partition = world.image.topics.get(topicId)?.partitions.values()[0];
          if (partition === undefined) return;
          for (const { subject, reason, details } of world.isrEvents?.splice(0) ?? []) {
            reasons.add(reason.replaceAll(/\d| \(.*/g, ''));
            if (subject !== 'orders/0') continue;
            expect(members(details['before'])).toBe(isr);
            isr = members(details['isr']);
          }
          expect(isr).toBe(members(partition.isr.join()));
        }
      }),
      { numRuns: 40, seed: 1 },
    );
    expect([...reasons]).toEqual(expect.arrayContaining(['node  was fenced', 'node  restarted']));
    expect([...reasons].join()).not.toContain('undefined');
  });
});
