/**
 * Scenarios in which a principal's earlier request must not outlast or exceed its rights
 * (rules dead-letters-need-permission and request-ids-are-private).
 */
import { deepStrictEqual, match, rejects, strictEqual } from 'node:assert';
import { openClient } from '../../../client/client.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { readAll } from '../../client/support/records.ts';
import { acl, denial } from '../../support/acls.ts';
import { connectClient, createCluster, createScraper } from './setup.ts';

/** Starts one node, an operator, and a tenant who may use every topic and group. */
async function start() {
  const { world, cluster } = createCluster(['broker,controller'], { usesAcls: true });
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  for (const node of cluster.nodes) node.start();
  const operator = await run(connectClient(cluster));
  for (const name of ['jobs', 'dead'])
    await run(operator.admin.createTopic({ name, partitions: 1 }));
  await run(operator.admin.acls.alter({ add: [acl('all topic *'), acl('all group *')] }));
  const tenant = await run(
    openClient(cluster.clientRuntime('tenant'), { brokers: cluster.addresses, token: 'tenant' }),
  );
  return { world, cluster, run, operator, tenant };
}

/** Denies a route's owner one right, rejects a job, restarts the node and applies the remedy. */
export async function expectRouteStops(right: string, remedy: 'grant' | 'takeover'): Promise<void> {
  const { world, cluster, run, operator, tenant } = await start();
  const { admin } = operator;
  const deadLetters = async (): Promise<number> => {
    await world.time.advance(5_000);
    return (await run(readAll(operator, { topic: 'dead', from: 'earliest', follow: false })))
      .length;
  };
  await run(tenant.admin.createQueue({ name: 'mail', topics: ['jobs'], deadLetter: 'dead' }));
  await run(admin.acls.alter({ add: [denial(right)] }));
  // Changing another setting does not make the operator the owner.
  await run(admin.alterQueue('mail', { attempts: 2 }));
  await run(operator.producer().send({ topic: 'jobs', value: 'job' }));
  const rejectOne = async (): Promise<void> => {
    for await (const job of operator.queue('mail')) {
      await job.reject();
      return;
    }
  };
  await run(rejectOne());
  for (const node of cluster.nodes) {
    node.kill();
    node.start();
    strictEqual(
      await deadLetters(),
      0,
      `rule dead-letters-need-permission: a dead letter was written without "${right}"`,
    );
    const metric = 'queue_blocked_dead_letters{queue="mail",topic="jobs",partition="0"}';
    strictEqual(await createScraper(world)(node, metric), 1);
  }
  const { status, notes } = await run(admin.health());
  strictEqual(status, 'healthy');
  match(notes.join(), /Warning: Queue "mail" on broker 1 .* 10000 blocked dead letters/);
  match((await run(admin.describeQueue('mail'))).deadLetterBlockedReason ?? '', /"tenant".* lacks/);

  if (remedy === 'grant') await run(admin.acls.alter({ remove: [denial(right)] }));
  else await run(admin.alterQueue('mail', { deadLetter: 'dead' }));
  strictEqual(
    await deadLetters(),
    1,
    'rule dead-letters-need-permission: the job of a stopped route was lost',
  );
  const { inFlight, deadLetterBlockedReason } = await run(admin.describeQueue('mail'));
  deepStrictEqual([inFlight, deadLetterBlockedReason], [0, undefined]);
}

/** Two principals delete a topic each under the same request ID, and then retry. */
export async function expectSeparateRequestIds(): Promise<void> {
  const { cluster, run, operator, tenant } = await start();
  const remove = ({ context }: typeof tenant, name: string, requestId = 'same') =>
    run(context.calls.change(adminService.deleteTopic, { requestId, name }));
  const responses = [await remove(tenant, 'jobs'), await remove(operator, 'dead')];
  strictEqual(
    cluster.image.topics.size,
    0,
    "rule request-ids-are-private: another principal's request ID suppressed a change",
  );
  deepStrictEqual([await remove(tenant, 'jobs'), await remove(operator, 'dead')], responses);
  await rejects(remove(tenant, 'jobs', 'x'.repeat(300)), /request ID has 300 bytes/);
}
