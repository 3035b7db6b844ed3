import { describe, expect, it } from 'vitest';
import { decideFeatureLevel } from '../../../../controller/state/core/cluster.ts';
import {
  findAppliedRequest,
  withRequestRecord,
} from '../../../../controller/state/core/decision.ts';
import { decideDeleteTopic } from '../../../../controller/state/core/topics/topics.ts';
import { DecisionWorld, rejection } from '../decision-world.ts';

describe('recording admin responses for idempotent retries', () => {
  it('stores the response in the same change as the decision', () => {
    const world = new DecisionWorld();
    world.createTopic('t');
    const response = Buffer.from('done');
    world.commit(withRequestRecord(decideDeleteTopic(world.image, 't'), 'r-1', response));
    expect(findAppliedRequest(world.image, 'r-1')).toEqual({
      response,
      revision: world.image.revision,
    });
    expect(findAppliedRequest(world.image, 'r-2')).toBeUndefined();
    expect(findAppliedRequest(world.image, '')).toBeUndefined();
  });

  it('stores nothing for a rejected or no-op request', () => {
    const world = new DecisionWorld();
    const no = withRequestRecord(decideDeleteTopic(world.image, 't'), 'r-1', Buffer.of());
    expect(rejection(no).code).toBe('UNKNOWN_TOPIC');
    const nothing = withRequestRecord(decideFeatureLevel(world.image, 0, []), 'r-2', Buffer.of());
    expect(nothing).toMatchObject({ records: [] });
  });

  it('rejects a request ID that is too long', () => {
    const world = new DecisionWorld();
    world.createTopic('t');
    const long = withRequestRecord(
      decideDeleteTopic(world.image, 't'),
      'x'.repeat(256),
      Buffer.of(),
    );
    expect(rejection(long).code).toBe('INVALID_REQUEST');
  });
});
