/**
 * What a mirror and its promotion do with ACLs, settings and groups (rules mirrored-acls-never-widen and
 * promotion-is-complete). Each throws if its rule is broken.
 */
import { deepStrictEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { openClient } from '../../../client/client.ts';
import { offsetDeleteApi } from '../../../proto/kafka/messages/groups.ts';
import { type Acl, aclKey } from '../../../proto/model/access/acls.ts';
import { isReceipt, planAcls, receipt } from '../../../tools/mirror/core/acls.ts';
import { forcePromotion, promote } from '../../../tools/mirror/promotion.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { readAll } from '../../client/support/records.ts';
import { acl, denial, referenceAllows } from '../../support/acls.ts';
import { MirrorScene, type Side } from './mirror-scene.ts';

/** Rounds are so rare that nothing may depend on the next one. */
const rareRounds = { copiesAcls: true, intervalMs: 20_000 };
const withAcls = { copiesAcls: true };

/** Resolves to a function that returns the values which the tenant can read here. */
async function connectTenant({ target: { cluster } }: MirrorScene) {
  const brokers = cluster.addresses;
  const tenant = await openClient(cluster.clientRuntime('tenant'), { brokers, token: 'tenant' });
  return (topic: string): Promise<string[]> =>
    readAll(tenant, { topic, from: 'earliest', follow: false }).then(
      (records) => records.map(({ value }) => String(value)),
      () => [],
    );
}

async function expectAcls({ admin }: Side, expected: readonly Acl[]): Promise<void> {
  const acls = (await admin.acls.list()).filter((each) => !isReceipt(each));
  deepStrictEqual(acls.map(aclKey).sort(), expected.map(aclKey).sort());
}

/** The denial is older than its topic, and the allowance has a prefix. */
export function expectNewTopicDenied(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target } = scene;
    const acls = [acl('read topic shop.*'), denial('all topic shop.wages')];
    await source.admin.acls.alter({ add: [...acls, denial('all topic other')] });
    await source.create('shop.orders');
    await source.send('shop.orders', 'order');
    scene.startMirror(withAcls);
    await scene.untilCaughtUp();
    await expectAcls(target, acls);
    await source.create('shop.wages');
    await source.send('shop.wages', 'secret');
    await scene.untilCaughtUp();
    const read = await connectTenant(scene);
    deepStrictEqual([await read('shop.orders'), await read('shop.wages')], [['order'], []]);
    deepStrictEqual((await promote(scene.clusters, 0)).omissions, []);
    deepStrictEqual(
      await target.admin.acls.list(),
      await source.admin.acls.list({ appliesTo: 'shop.wages' }),
    );
  });
}

export function expectDenialBeforeRecords(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source } = scene;
    await source.admin.acls.alter({ add: [acl('read topic orders')] });
    await source.create('orders');
    await source.send('orders', 'public');
    scene.startMirror(rareRounds);
    await scene.untilCaughtUp();
    const read = await connectTenant(scene);
    deepStrictEqual(await read('orders'), ['public']);
    await source.admin.acls.alter({ add: [denial('read topic orders')] });
    await source.send('orders', 'secret');
    await scene.untilCaughtUp();
    deepStrictEqual(await read('orders'), []);
  });
}

/** The leader of the mirror is far from the controller, so records would reach it before the denial does. */
export function expectDenialOnEveryBroker(): Promise<void> {
  const script = async (scene: MirrorScene): Promise<void> => {
    const { source, target, world } = scene;
    await source.admin.acls.alter({ add: [acl('read topic orders')] });
    await source.create('orders');
    const { mirror } = scene.startMirror({ ...rareRounds, replicationFactor: 1 });
    await scene.untilCaughtUp();
    const leader = (await target.admin.describeTopic('orders')).partitions[0]?.leader ?? 0;
    target.cluster.network.set({ between: [1, leader], roundTrip: 300 });
    await source.admin.acls.alter({ add: [denial('read topic orders')] });
    await source.send('orders', 'secret');
    while (mirror.copiedBytes === 0) await world.sleep(1);
    const known = target.cluster.node(leader)?.running?.broker?.metadata.image.acls;
    ok(
      known?.has(aclKey(denial('read topic orders'))),
      'rule mirrored-acls-never-widen: the leader has the record first',
    );
  };
  return MirrorScene.play(script, { target: ['controller', 'broker', 'broker'] });
}

/** The source changes while no mirror runs. This cluster has ACLs of its own. */
export function expectRevocationAfterCrash(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target } = scene;
    const own = acl('read topic *', { principal: 'User:monitor' });
    const revoked = [acl('read topic shop.*'), acl('read group billing')];
    await target.admin.acls.alter({ add: [own] });
    await source.admin.acls.alter({ add: revoked });
    await source.create('shop.orders');
    await scene.copyAll(withAcls);
    await expectAcls(target, [own, ...revoked]);
    await source.admin.acls.alter({ remove: revoked });
    await source.create('shop.wages');
    await source.send('shop.wages', 'secret');
    await scene.copyAll(withAcls);
    deepStrictEqual(await target.admin.acls.list(), [own]);
    match(scene.warnings.join(), /"allow User:monitor read topic \*" applies to a mirror/);
  });
}

/** One topic is promoted, and its application loses its rights on the source, while another is still copied. */
export function expectPromotedRightsKept(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target } = scene;
    const moved = [acl('write topic orders'), acl('read group billing')];
    const shared = acl('read topic *', { principal: 'User:audit' });
    await source.admin.acls.alter({ add: [...moved, shared] });
    for (const topic of ['orders', 'prices']) await source.create(topic);
    scene.startMirror(withAcls);
    await scene.untilCaughtUp();
    await promote(scene.select({ selectsTopic: (name) => name === 'orders' }), 0);
    const closed = { ...denial('all topic orders'), principal: 'User:*' };
    await source.admin.acls.alter({ add: [closed], remove: moved });
    await source.send('prices', 'after');
    await scene.untilCaughtUp();
    await expectAcls(target, [...moved, shared]);
  });
}

/** The source deletes a topic and then its denial, and grants the prefix to another user. The mirror keeps the records. */
export function expectDeletedTopicStaysDenied(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target } = scene;
    const [prefix, limit] = [acl('read topic shop.*'), denial('all topic shop.wages')];
    const later = { ...prefix, principal: 'User:newcomer' };
    await source.admin.acls.alter({ add: [prefix, limit] });
    for (const topic of ['shop.orders', 'shop.wages']) await source.create(topic);
    await source.send('shop.wages', 'secret');
    scene.startMirror(withAcls);
    await scene.untilCaughtUp();
    await source.admin.deleteTopic('shop.wages');
    await source.admin.acls.alter({ add: [later], remove: [limit] });
    await scene.world.sleep(2_000);
    deepStrictEqual(await (await connectTenant(scene))('shop.wages'), []);
    await expectAcls(target, [prefix, limit]);
    match(scene.warnings.join(), /"deny User:tenant all topic shop.wages" stays/);
    match(scene.warnings.join(), /"allow User:newcomer read topic shop.\*" is not copied/);
    await target.admin.deleteTopic('shop.wages');
    const isCopied = async () =>
      (await target.admin.acls.list()).map(aclKey).includes(aclKey(later));
    await scene.until('the allowance is copied', isCopied);
    await expectAcls(target, [prefix, later]);
  });
}

/** A user is given a prefix on the source, except for a topic that has already been promoted. */
export function expectPromotedTopicStaysDenied(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source } = scene;
    for (const topic of ['shop.orders', 'shop.wages']) await source.create(topic);
    await source.send('shop.wages', 'secret');
    scene.startMirror(withAcls);
    await scene.untilCaughtUp();
    await promote(scene.select({ selectsTopic: (name) => name === 'shop.wages' }), 0);
    const limit = denial('all topic shop.wages');
    await source.admin.acls.alter({ add: [limit, acl('read topic shop.*')] });
    await scene.world.sleep(2_000);
    const read = await connectTenant(scene);
    deepStrictEqual(await read('shop.wages'), []);
    match(scene.warnings.join(), /"allow User:tenant read topic shop.\*" is not copied/);
    await scene.target.admin.acls.alter({ add: [limit] });
    await source.send('shop.orders', 'order');
    await scene.until(
      'the allowance is copied',
      async () => (await read('shop.orders')).length > 0,
    );
    deepStrictEqual(await read('shop.wages'), []);
  });
}

/** No mirror runs when the source changes, and the promotion is not told the mirror's options. */
export function expectPromotionReconciles(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target } = scene;
    await source.admin.acls.alter({ add: [acl('write topic orders')] });
    await source.create('orders');
    await scene.copyAll({ ...withAcls, overrides: new Map([['retention.ms', '-1']]) });
    const acls = [acl('read topic orders'), denial('read group payroll')];
    await source.admin.acls.alter({ add: acls, remove: [acl('write topic orders')] });
    await source.admin.alterTopic('orders', {
      'retention.ms': 1_000,
      'retention.bytes': 5_000_000,
    });
    const { topics, omissions } = await promote(scene.clusters, 0);
    deepStrictEqual([topics, omissions], [['orders'], []]);
    await expectAcls(target, acls);
    const { config } = await target.admin.describeTopic('orders');
    deepStrictEqual([config['retention.ms'], config['retention.bytes']], [-1, 5_000_000]);
  });
}

export function expectDeletedOffsetsRemoved(isForced: boolean): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target, clusters } = scene;
    for (const topic of ['orders', 'prices']) {
      await source.create(topic);
      await source.send(topic, 'a');
      for (const group of ['deleted', 'trimmed', 'unselected'])
        await source.commit(group, topic, 1n);
    }
    const { kill } = scene.startMirror();
    for (const group of ['deleted', 'trimmed', 'unselected']) await scene.untilCommitted(group, 1);
    kill();
    for (const group of ['deleted', 'unselected']) await source.client.groups.delete(group);
    const topics = [{ name: 'prices', partitions: [{ partitionIndex: 0 }] }];
    await clusters.source.sendToController(offsetDeleteApi, { groupId: 'trimmed', topics });
    const selected = scene.select({ selectsGroup: (name) => name !== 'unselected' });
    const { warnings, omissions } = await (isForced
      ? forcePromotion(selected, true)
      : promote(selected, 0));
    deepStrictEqual(omissions, []);
    match(warnings.join(), /group "deleted" has lost the offsets here/);
    await rejects(target.client.groups.describe('deleted'), { code: 'UNKNOWN_GROUP' });
    deepStrictEqual(await target.committed('trimmed'), [1]);
    deepStrictEqual(await target.committed('unselected'), [1, 1]);
  });
}

/** The source's settings are valid there, but not together with the one that the operator has replaced. */
export function expectRefusedSettingBlocks(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target } = scene;
    await source.create('orders');
    await scene.copyAll({ overrides: new Map([['max.compaction.lag.ms', '1000']]) });
    await source.admin.alterTopic('orders', { 'min.compaction.lag.ms': 5_000 });
    const refusal = /the settings of topic "orders" cannot be copied/;
    match((await promote(scene.clusters, 0)).blockers.join(), refusal);
    await rejects(target.send('orders', 'early'), /is a mirror/);
    match((await forcePromotion(scene.clusters, true)).omissions.join(), refusal);
  });
}

const receiptOf = (copy: Acl): Acl => receipt('source', aclKey(copy));
const questions = ['ann', 'bob'].flatMap((name) =>
  (['topic', 'group'] as const).flatMap((type) =>
    ['a', 'ab', 'abc', 'b'].map(
      (resource) => ({ name, type, resource, host: '::1', operation: 'read' }) as const,
    ),
  ),
);

function drawAcl(random: SeededRandom): Acl {
  const pick = <Item>(...items: Item[]): Item => items[random.below(items.length)] as Item;
  const name = pick('a', 'ab', 'abc', 'b', 'a*', 'ab*', '*');
  return acl(`${pick('read', 'all')} ${pick('topic', 'group')} ${name}`, {
    principal: pick('User:ann', 'User:bob', 'User:*'),
    permission: pick('allow', 'allow', 'deny'),
  });
}

/** The source's ACLs change at random, and mirrors of different topics crash after any of their changes. */
export function expectNoPlanAllowsTooMuch(): void {
  const random = new SeededRandom(1);
  let allowedHere = 0;
  for (let history = 0; history < 150; history++) {
    const [local, everAllowed] = [new Map<string, Acl>(), new Set<object>()];
    let acls: Acl[] = [];
    for (let round = 0; round < 6; round++) {
      acls = [...acls.filter(() => random.below(3) > 0), ...[1, 2, 3].map(() => drawAcl(random))];
      for (const each of questions) if (referenceAllows(acls, each)) everAllowed.add(each);
      const mirrors = [['a'], ['ab', 'b']][random.below(2)] ?? [];
      const here = { acls: [...local.values()], mirrors, promoted: [], orphans: [], receiptOf };
      const { changes } = planAcls({ acls, unsupported: [] }, here);
      for (const { add, remove } of changes.slice(0, random.below(2 * changes.length + 1))) {
        for (const each of remove) local.delete(aclKey(each));
        for (const each of add) local.set(aclKey(each), each);
        const allowed = questions.filter((each) => referenceAllows([...local.values()], each));
        allowedHere += allowed.length;
        const leak = allowed.find((each) => !everAllowed.has(each));
        equal(
          leak,
          undefined,
          `rule mirrored-acls-never-widen: the source has always denied ${JSON.stringify(leak)}`,
        );
      }
    }
  }
  ok(allowedHere > 1_000, 'the copies allow something');
}

/** A denial that has no equivalent here, such as one for `Group:interns`, appears with other changes. */
export function expectUncopiedDenialGrantsNothing(): void {
  const [revoked, lifted] = [acl('write topic orders'), denial('alter topic orders')];
  const acls = [revoked, lifted].flatMap((copy) => [copy, receiptOf(copy)]);
  const plan = (reach: Acl) =>
    planAcls(
      { acls: [acl('read topic orders')], unsupported: [{ description: 'the interns', reach }] },
      { acls, mirrors: ['orders'], promoted: [], orphans: [], receiptOf },
    );
  const { changes, refusals } = plan({ ...denial('all topic ord*'), principal: 'User:*' });
  deepStrictEqual(changes, [{ add: [], remove: [revoked, receiptOf(revoked)] }]);
  match(refusals.join(), /the interns/);
  deepStrictEqual(plan({ ...denial('all topic other'), principal: 'User:*' }).refusals, []);
  deepStrictEqual(plan(acl('all topic orders')).omissions, ['the interns']);
}

/** The source removes an allowance and the denial that limits it, but this cluster has the allowance of its own. */
export function expectNeededDenialKept(): void {
  const limit = denial('read topic shop.wages');
  const acls = [acl('read topic shop.*'), limit, receiptOf(limit)];
  const { changes, omissions } = planAcls(
    { acls: [], unsupported: [] },
    { acls, mirrors: ['shop.wages'], promoted: [], orphans: [], receiptOf },
  );
  deepStrictEqual(changes, []);
  match(omissions.join(), /"deny User:tenant read topic shop.wages" stays/);
}
