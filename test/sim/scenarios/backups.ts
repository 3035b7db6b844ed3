/** Scripted disasters, which the tests and the mutants share. Each throws if its rule is broken. */
import { deepStrictEqual, equal, match, ok, rejects } from 'node:assert/strict';
import type { RestoreOptions } from '../../../broker/backup/restore.ts';
import { takeOverBucket } from '../../../broker/backup/takeover.ts';
import type { Client } from '../../../client/client.ts';
import { clusterId } from '../../../proto/model/ids.ts';
import type { TopicConfig } from '../../../proto/model/settings/topic-config.ts';
import {
  connectWhenUp,
  destroy,
  openBucket,
  prepareRestore,
  readValues,
  verify,
} from '../backup/disaster.ts';
import type { ClusterSwarm } from '../cluster/swarm.ts';
import { createCluster } from './setup.ts';

export const tiered = { 'remote.storage.enable': true } as const;
export const compacted = { ...tiered, 'cleanup.policy': 'compact' } as const;
/** Makes points often, and expires them at once. */
export const shortRetention = {
  'backup-interval-ms': '300',
  'backup-retention-ms': '1000',
  'retention-check-ms': '300',
  'cleaner-check-ms': '300',
};
const twoBrokers: ClusterSwarm['roles'] = ['controller', 'broker', 'broker'];

/** A cluster with a bucket. Its methods act on the current cluster, before and after a disaster. */
export class BackupScene {
  readonly world;
  readonly cluster;
  #client: Client | undefined;
  #clients = 0;

  private constructor(settings: Record<string, string>, roles: ClusterSwarm['roles']) {
    const coordinators = { partitions: 1, segmentBytes: 1_048_576 };
    const tiering = { checkMs: 200, orphanGraceMs: 100 };
    const created = createCluster(roles, { heartbeatMs: 250, settings, coordinators, tiering });
    this.world = created.world;
    this.cluster = created.cluster;
  }

  /** Runs `script` on virtual time. Settings that are not given have their defaults. */
  static play(
    script: (scene: BackupScene) => Promise<void>,
    settings: Record<string, string> = {},
    roles: ClusterSwarm['roles'] = ['broker,controller'],
  ): Promise<void> {
    const scene = new BackupScene(settings, roles);
    return scene.world.time.complete(
      scene.start().then(() => script(scene)),
      120_000,
    );
  }

  get client(): Client {
    ok(this.#client !== undefined);
    return this.#client;
  }

  get admin(): Client['admin'] {
    return this.client.admin;
  }

  async start(): Promise<void> {
    for (const node of this.cluster.nodes) node.start();
    this.#client = await connectWhenUp(this.cluster, `client ${++this.#clients}`);
  }

  async create(topics: Record<string, TopicConfig>, replicas?: number[]): Promise<void> {
    const placement = replicas === undefined ? { partitions: 1 } : { assignment: [replicas] };
    for (const [name, config] of Object.entries(topics))
      await this.admin.createTopic({ name, config, ...placement });
  }

  async send(topic: string, ...values: string[]): Promise<void> {
    await using producer = this.client.producer();
    for (const value of values) await producer.send({ topic, key: value, value });
  }

  read(topic: string): Promise<string[]> {
    return readValues(this.client, topic);
  }

  async committed(group: string): Promise<number[]> {
    const { partitions } = await this.client.groups.describe(group);
    return partitions.map(({ committedOffset }) => Number(committedOffset));
  }

  /** Reads and commits `count` records as a member, so that the offset has its leader epoch. */
  async consume(group: string, topic: string, count: number): Promise<void> {
    await using consumer = this.client.consumer({
      group,
      topics: [topic],
      from: 'earliest',
      autoCommit: false,
    });
    let left = count;
    for await (const record of consumer)
      if (--left === 0) {
        await consumer.commit(record);
        break;
      }
  }

  async moveGroupsTo(node: number): Promise<void> {
    await this.admin.reassignPartition({ topic: '__groups', partition: 0 }, [node]);
    await this.until(
      'the groups have moved',
      async () => (await this.admin.listReassignments()).length === 0,
    );
  }

  async until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    for (
      const deadlineMs = this.world.time.now() + 30_000;
      !(await condition());
      await this.world.sleep(100)
    )
      ok(this.world.time.now() < deadlineMs, `never: ${what}`);
  }

  /** Replaces the cluster with an empty one on the same bucket. */
  async replaceCluster(): Promise<void> {
    destroy(this.cluster);
    await this.start();
  }

  async restore(options: Partial<RestoreOptions> = {}, report?: string[]): Promise<number> {
    return (
      await prepareRestore(this.cluster, this.client, { isForced: true, ...options }, report)
    ).run();
  }

  keys(pattern: RegExp): string[] {
    return [...this.cluster.bucket.objects.keys()].filter((key) => pattern.test(key)).sort();
  }

  bucketHas(text: string): boolean {
    return this.cluster.bucket.objects.values().some((bytes) => bytes.includes(text));
  }

  /** Elects a leader for every partition that has none, accepting any loss. */
  async electUncleanly(): Promise<void> {
    await this.world.sleep(3_000);
    for (const { topic, state } of this.cluster.partitions())
      if (state.leader === undefined)
        await this.admin.electLeader(
          { topic: topic.name, partition: state.partition },
          { unclean: true },
        );
  }
}

/** Outputs that are still waiting for their upload, or for the followers, belong to the point. */
export function expectOutputsInPoint(): Promise<void> {
  const script = async (scene: BackupScene): Promise<void> => {
    const { cluster } = scene;
    await scene.create({ orders: { ...tiered, 'remote.upload.interval.ms': 100 } });
    await scene.create({ invoices: tiered }, [2, 3]);
    await scene.send('orders', 'a');
    await scene.consume('billing', 'orders', 1);
    await scene.admin.backups.create();
    await scene.send('orders', 'b');
    // The high watermark stays below the output for a while.
    cluster.node(3)?.slowDown(1_500);
    await scene.client.producer({ acks: 'leader' }).send({ topic: 'invoices', value: 'for a' });
    await scene.admin.backups.create();
    cluster.node(3)?.slowDown(0);
    await scene.replaceCluster();
    await scene.restore();
    deepStrictEqual(await scene.read('invoices'), ['for a']);
    deepStrictEqual(await scene.committed('billing'), [1]);
  };
  return BackupScene.play(script, {}, twoBrokers);
}

/** An input that is handled while a point is being made is either repeated, or has its output in the point. */
export function expectEndsFollowOffsets(): Promise<void> {
  const script = async (scene: BackupScene): Promise<void> => {
    const { admin, cluster } = scene;
    await scene.create({ orders: tiered, invoices: tiered }, [2]);
    await scene.create({ distant: tiered }, [3]);
    await scene.send('orders', 'a', 'b');
    await scene.consume('billing', 'orders', 1);
    await scene.moveGroupsTo(2);
    await admin.backups.create();
    await scene.world.sleep(1_000);
    // The point waits for this leader's first answer, and has that of the other.
    cluster.node(3)?.pause();
    const point = admin.backups.create();
    await scene.world.sleep(50);
    await scene.send('invoices', 'for b');
    await scene.consume('billing', 'orders', 1);
    cluster.node(3)?.resume();
    await point;
    await scene.replaceCluster();
    await scene.restore();
    deepStrictEqual(await scene.committed('billing'), [2]);
    deepStrictEqual(await scene.read('invoices'), ['for b']);
  };
  return BackupScene.play(script, {}, twoBrokers);
}

/** A group that has not noticed an unclean election must not skip the records that took its offsets. */
export function expectOffsetsFollowHistory(config: TopicConfig): Promise<void> {
  const script = async (scene: BackupScene): Promise<void> => {
    const { cluster } = scene;
    await scene.create({ orders: { ...config, 'min.insync.replicas': 1 } }, [2, 3]);
    await scene.send('orders', 'kept');
    await scene.consume('billing', 'orders', 1);
    await scene.moveGroupsTo(4);
    await scene.admin.backups.create();
    cluster.node(3)?.kill();
    await scene.send('orders', 'lost', 'lost too');
    await scene.consume('billing', 'orders', 2);
    // A compacted topic's copy then has the lost records. A tiered topic would get them back.
    if (config === compacted) await scene.admin.backups.create();
    cluster.node(2)?.kill();
    cluster.node(3)?.start();
    await scene.electUncleanly();
    await scene.send('orders', 'x', 'y', 'z');
    cluster.node(2)?.start();
    await scene.admin.backups.create();
    deepStrictEqual(await scene.committed('billing'), [3]);
    await scene.replaceCluster();
    await scene.restore();
    deepStrictEqual(await scene.read('orders'), ['kept', 'x', 'y', 'z']);
    deepStrictEqual(await scene.committed('billing'), [1]);
  };
  return BackupScene.play(script, {}, [...twoBrokers, 'broker']);
}

/** Finished jobs stay finished, a delayed one waits, and the jobs after the point run. */
export function expectQueueContinues(): Promise<void> {
  return BackupScene.play(async (scene) => {
    const { clock } = scene.world.time;
    await scene.create({ jobs: { ...tiered, 'remote.upload.interval.ms': 100 } });
    await scene.admin.createQueue({ name: 'mail', topics: ['jobs'], from: 'latest', delays: true });
    const deliverAt = Math.floor(clock.wall()) + 20_000;
    await scene.client.producer().send({ topic: 'jobs', value: 'delayed', deliverAt });
    await scene.send('jobs', 'finished');
    const work = async (count: number): Promise<string[]> => {
      const handled: string[] = [];
      await using worker = scene.client.queue('mail');
      worker
        .run(
          (job) => void handled.push(`${job.text()}${clock.wall() < deliverAt ? '' : ' when due'}`),
        )
        .catch(() => undefined);
      await scene.until(`${count} jobs have run`, () => handled.length >= count);
      return handled;
    };
    deepStrictEqual(await work(1), ['finished']);
    await scene.send('jobs', 'waiting');
    await scene.admin.backups.create();
    await scene.send('jobs', 'later');
    await scene.until('the last job is uploaded', () => scene.bucketHas('later'));
    await scene.world.sleep(100);
    await scene.replaceCluster();
    await scene.restore();
    deepStrictEqual(await work(3), ['waiting', 'later', 'delayed when due']);
  });
}

/** Inputs that were deleted after the point come back, because their outputs are not in it. */
export function expectDeletedInputsReturn(): Promise<void> {
  return BackupScene.play(async (scene) => {
    await scene.create({ orders: tiered });
    await scene.send('orders', 'a', 'b');
    await scene.admin.backups.create();
    await scene.admin.deleteRecords({ topic: 'orders', partition: 0, before: 2n });
    await scene.world.sleep(2_000);
    await scene.replaceCluster();
    await scene.restore();
    deepStrictEqual(await scene.read('orders'), ['a', 'b']);
  });
}

/** The second new cluster starts from the same point as the first, which has made none of its own. */
export function expectTokensRise(): Promise<void> {
  return BackupScene.play(async (scene) => {
    const takeToken = async (): Promise<bigint> => {
      const lock = await scene.client.lock('leader');
      await lock.release();
      return lock.token;
    };
    await takeToken();
    await scene.admin.backups.create();
    let last = await takeToken();
    for (let count = 0; count < 2; count++) {
      await scene.replaceCluster();
      await scene.restore();
      const token = await takeToken();
      ok(token > last, `token ${token} is not above ${last}`);
      last = token;
    }
  });
}

/** The brokers lose their disks, and are elected with nothing. */
export function expectEmptyLeaderErasesNothing(): Promise<void> {
  const script = async (scene: BackupScene): Promise<void> => {
    const { admin, cluster } = scene;
    await scene.create({ accounts: compacted, orders: tiered });
    for (const topic of ['accounts', 'orders']) await scene.send(topic, 'a', 'b');
    await scene.consume('billing', 'orders', 1);
    await admin.backups.create();
    for (const node of cluster.brokers) node.loseDisk();
    await scene.world.sleep(2_000);
    await scene.start();
    await scene.electUncleanly();
    await scene.send('accounts', 'x', 'y', 'z');
    await scene.world.sleep(5_000);

    const [held, ...others] = await admin.backups.list();
    ok(
      held?.holdReason === 'an unclean election' &&
        others.every(({ holdReason }) => holdReason === undefined),
    );
    match(
      (await admin.health()).notes.join(),
      /is held because of an unclean election.*stay in the bucket/,
    );
    const at = { sequence: held.sequence };
    await scene.restore({ takesOver: false, topic: 'accounts', rename: 'before', at });
    await scene.restore({ takesOver: false, topic: 'accounts', rename: 'after' });
    await scene.restore({ takesOver: false, isProgressOnly: true, at });
    deepStrictEqual(
      [await scene.read('before'), await scene.read('after')],
      [
        ['a', 'b'],
        ['x', 'y', 'z'],
      ],
    );
    deepStrictEqual(await scene.committed('billing'), [1]);
    await admin.backups.release(held.sequence);
    await scene.until(
      'the point is gone',
      () => scene.keys(new RegExp(`^pages/0*${held.sequence}-`)).length === 0,
    );
  };
  return BackupScene.play(script, shortRetention, twoBrokers);
}

/** Whatever a running cluster does after a forced takeover, the bucket stays as it is. */
export function expectFormerOwnerChangesNothing(): Promise<void> {
  return BackupScene.play(async (scene) => {
    const { admin, cluster, world } = scene;
    await scene.create({
      orders: { ...tiered, 'remote.upload.interval.ms': 100 },
      prices: compacted,
      old: tiered,
    });
    for (const topic of ['orders', 'prices', 'old']) await scene.send(topic, 'a');
    await admin.backups.create();
    const newOwner = clusterId('11111111-1111-4111-8111-111111111111');
    const { signal } = new AbortController();
    await takeOverBucket(openBucket(cluster), {
      clock: world.time.clock,
      signal,
      clusterId: newOwner,
      isRestoring: true,
    });
    const changed: string[] = [];
    cluster.bucket.onChange = (key, bytes) => {
      // An upload or a point that was under way leaves objects that nothing lists.
      if (bytes === undefined || !/^(data|pages)\//.test(key)) changed.push(key);
    };
    await scene.send('orders', 'unsaved');
    await world.sleep(2_000);
    await scene.send('prices', 'unsaved');
    await scene.create({ later: tiered });
    await admin.alterTopic('orders', { 'retention.ms': 1 });
    await admin.deleteTopic('old');
    cluster.node(1)?.restart();
    await world.sleep(8_000);
    deepStrictEqual(changed, []);
    deepStrictEqual(await scene.read('orders'), ['a', 'unsaved']);
    match(
      (await admin.health()).problems.join(),
      new RegExp(`the bucket belongs to cluster ${newOwner}`),
    );
  }, shortRetention);
}

/** Tombstoned, deleted and abandoned records leave the bucket, while every listed point stays whole. */
export function expectErasedRecordsLeave(): Promise<void> {
  return BackupScene.play(async (scene) => {
    const { admin } = scene;
    const eager = { ...compacted, 'max.compaction.lag.ms': 500 };
    const topics = {
      tombstoned: eager,
      purged: compacted,
      disabled: compacted,
      dropped: tiered,
      expired: tiered,
    };
    await scene.create(topics);
    await using producer = scene.client.producer();
    for (const topic of Object.keys(topics))
      await producer.send({ topic, key: 'ann', value: `secret ${topic}` });
    await admin.backups.create();
    await producer.send({ topic: 'tombstoned', key: 'ann', value: null });
    await admin.alterTopic('disabled', { 'remote.storage.enable': false });
    for (const topic of ['purged', 'expired'])
      await admin.deleteRecords({ topic, partition: 0, before: 1n });
    await admin.deleteTopic('dropped');
    const deletedAtMs = scene.world.time.now();
    await scene.until('the secrets are gone', async () => {
      deepStrictEqual((await verify(scene.cluster)).problems, []);
      return !scene.bucketHas('secret');
    });
    // Twice the retention, after the brokers have compacted and the next point has been made.
    const tookMs = scene.world.time.now() - deletedAtMs;
    ok(tookMs < 2 * 1_000 + 2_000, `the secrets stayed for ${tookMs} ms`);
  }, shortRetention);
}

/** A topic that is younger than the horizon can be restored for as long as a point has it. */
export function expectYoungTopicSurvivesDeletion(): Promise<void> {
  const script = async (scene: BackupScene): Promise<void> => {
    await scene.world.sleep(5_000);
    await scene.create({ orders: tiered, prices: compacted });
    for (const topic of ['orders', 'prices']) {
      await scene.send(topic, 'a');
      await scene.admin.deleteTopic(topic);
    }
    await scene.world.sleep(1_000);
    for (const topic of ['orders', 'prices']) {
      await scene.restore({ takesOver: false, topic });
      deepStrictEqual(await scene.read(topic), ['a']);
    }
  };
  return BackupScene.play(script, { ...shortRetention, 'backup-retention-ms': '4000' });
}

/** A key whose tombstone came and went between two points must not return in a restore. */
export function expectDeletedKeyStaysDeleted(): Promise<void> {
  const script = async (scene: BackupScene): Promise<void> => {
    await scene.create({
      prices: { ...compacted, 'max.compaction.lag.ms': 500, 'delete.retention.ms': 1_000 },
    });
    await scene.send('prices', 'deleted');
    await scene.admin.backups.create();
    await scene.client.producer().send({ topic: 'prices', key: 'deleted', value: null });
    await scene.until('the tombstone is gone', async () => {
      await scene.send('prices', 'kept');
      return (await scene.read('prices')).every((value) => value === 'kept');
    });
    await scene.admin.backups.create();
    await scene.restore({ takesOver: false, topic: 'prices', rename: 'copy' });
    ok(!(await scene.read('copy')).includes('deleted'));
  };
  return BackupScene.play(script, { 'cleaner-check-ms': '300' });
}

/** A restore that cannot set a group's offsets keeps its topics closed, and is resumed from the same point. */
export function expectIncompleteRestoreResumes(): Promise<void> {
  return BackupScene.play(async (scene) => {
    await scene.create({ orders: tiered, other: {} });
    await scene.send('orders', 'a', 'b');
    await scene.consume('billing', 'orders', 1);
    await scene.admin.backups.create();
    await scene.send('orders', 'c');
    await scene.admin.deleteTopic('orders');
    const at = { sequence: (await scene.admin.backups.list()).at(-2)?.sequence ?? 0 };
    const member = scene.client.consumer({ group: 'billing', topics: ['other'] });
    member.run(() => undefined).catch(() => undefined);
    await scene.until(
      'the member has joined',
      async () => (await scene.client.groups.describe('billing')).members.length > 0,
    );

    const report: string[] = [];
    await rejects(
      scene.restore({ takesOver: false, topic: 'orders', at }, report),
      /--accept-loss/,
    );
    match(report.join(), /offsets of group "billing" in "orders", because the group has members/);
    await rejects(scene.send('orders', 'early'), { code: 'GUARD_REQUIRED' });
    await member.close();
    equal(await scene.restore({ takesOver: false, topic: 'orders' }), 0);
    const { partitions } = await scene.client.groups.describe('billing');
    equal(partitions.find(({ topic }) => topic === 'orders')?.committedOffset, 1n);
  });
}
