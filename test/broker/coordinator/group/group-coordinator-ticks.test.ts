import { describe, expect, it } from 'vitest';
import {
  findTopicChange,
  topicCatalog,
} from '../../../../broker/coordinator/group/subscriptions.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { topicId } from '../../../../proto/model/ids.ts';
import { after, uuid } from '../../../proto/metadata/metadata-builders.ts';
import { countCalls } from '../../../support/count-calls.ts';
import { FakeConnection, loadCoordinator } from './coordinator-fixture.ts';
import { imageWithTopics, joinRequest, topicIdFor } from './group-builders.ts';

const acl = {
  principal: 'User:shop',
  host: '*',
  permission: 'allow',
  operation: 'read',
  resourceType: 'topic',
  patternType: 'literal',
  resourceName: '*',
};
const withAcl = after(imageWithTopics({ a: 1, b: 1 }), record('aclAdded', acl));
const from = (host: string, pattern = '.*') => ({
  topics: [],
  pattern,
  subscriber: { name: 'shop', host, roles: [] },
});

async function coordinatorWithGroups(count: number, image = () => withAcl) {
  const loaded = await loadCoordinator([], image);
  for (let group = 0; group < count; group++)
    loaded.coordinator.join(
      `g${group}`,
      joinRequest('m', [], { subscription: from('10.0.0.1') }),
      new FakeConnection(),
    );
  await loaded.runFor(200);
  const members = () =>
    [...loaded.coordinator.peekAll()].flatMap((group) => [...group.members.values()]);
  return { ...loaded, members };
}

describe('the work of a group coordinator in one tick', () => {
  it('rebalances pattern groups over several ticks, without indexing the ACLs again', {
    tags: 'slow',
  }, async () => {
    let image = withAcl;
    const { coordinator, time, members } = await coordinatorWithGroups(600, () => image);
    const rebalanced = () => members().filter(({ target }) => target.size === 1).length;
    image = after(image, record('topicDeleted', { topicId: topicIdFor('b') }));
    expect(
      countCalls(image.acls, 'values', () =>
        coordinator.topicsChanged(findTopicChange(withAcl, image)),
      ),
    ).toBe(0);
    expect(rebalanced()).toBeLessThan(500);
    await time.advance(1);
    expect(rebalanced()).toBe(600);
  });

  it('expires members over several ticks, and spares one that is heard from meanwhile', {
    tags: 'slow',
  }, async () => {
    const { coordinator, time, members, runFor } = await coordinatorWithGroups(300);
    await runFor(9_600);
    await time.advance(400);
    coordinator.onTimer();
    coordinator.heartbeat('g299', 'm');
    await time.advance(1);
    expect(members()).toHaveLength(1);
  });

  it('resolves a pattern once for all hosts that the ACLs treat alike', () => {
    const image = after(
      withAcl,
      record('aclAdded', { ...acl, host: '10.0.0.3', permission: 'deny', operation: 'all' }),
    );
    const catalog = topicCatalog(image, { match: () => new Set([topicIdFor('a')]) });
    const [first, second, denied] = [1, 2, 3].map((host) =>
      catalog.resolve(from(`10.0.0.${host}`)),
    );
    expect(second).toBe(first);
    expect([first?.length, denied?.length]).toEqual([1, 0]);
  });

  it('limits the topics that the different patterns of a group match in total', () => {
    const ids = new Set(Array.from({ length: 1_000 }, (_, index) => topicId(uuid(index))));
    const catalog = topicCatalog(withAcl, { match: () => ids });
    const reasons = Array.from({ length: 51 }, (_, index) => {
      const subscription = from('10.0.0.1', `.*|${index}`);
      catalog.resolve(subscription);
      return catalog.explainIgnored(subscription);
    });
    expect(reasons.slice(49)).toEqual([undefined, expect.stringContaining('the limit is 50000')]);
  });
});
