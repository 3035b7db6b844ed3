/**
 * Damages the files of several brokers at once, round after round, and checks that every record comes
 * back without an operator while one intact copy of it exists. Some seeds end by destroying all copies
 * of a batch, which must then be reported.
 */
import { offset } from '../../../proto/model/offset.ts';
import type { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { copyStorage, type MachineStorage } from '../cluster/machine-storage.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { choose, formatError, type RunResult, Violation, World } from '../world.ts';
import { CopyCounter } from './copies.ts';
import { fileFaultKinds, fileFaults } from './faults.ts';
import { contentOf, filesIn, overwrite } from './log-files.ts';
import { damageRow, derivedTables, primaryTables, rowFaultKinds } from './row-faults.ts';
import { type DamageScene, type KeyValue, startDamageScene } from './scene.ts';

const rounds = 3;

/** The state of the brokers when the damage happens. `crashed` ones have batches above their checkpoints. */
const moments = ['running', 'shut down', 'crashed'] as const;

export const damageGoals: readonly string[] = [
  ...fileFaultKinds.flatMap((kind) => [`${kind} in a segment`, `${kind} in the journal`]),
  ...rowFaultKinds.map((kind) => `${kind} in a store`),
  ...[...primaryTables, ...derivedTables].map((table) => `damaged row in ${table}`),
  ...moments.map((moment) => `damage while ${moment}`),
  'old copy of the directory',
  'batch with a single copy',
  'no whole replica',
  'power lost during a repair',
  'batches-repaired',
  'segments replaced',
  'records-lost',
];

export async function simulateDamage(seed: number): Promise<RunResult> {
  const world = new World(seed);
  world.enablePreemption();
  const random = world.random.fork('damage');
  const segmentBytes = () => choose(random, ['4096', '16384', '1048576']);
  const topics = {
    ...Object.fromEntries(
      ['plain', 'a', 'b', 'c', 'd'].map((name) => [name, { 'segment.bytes': segmentBytes() }]),
    ),
    compacted: {
      'segment.bytes': choose(random, ['4096', '8192']),
      'cleanup.policy': 'compact',
      'min.cleanable.dirty.ratio': choose(random, ['0', '0.5']),
      'delete.retention.ms': '100',
    },
  };
  let violation: string | undefined;
  let acknowledged = 0;
  try {
    const scene = await startDamageScene(topics, { world });
    const run = new DamageRun(scene, random);
    for (let round = 0; round < rounds; round++) await run.playRound();
    if (random.below(3) === 0) await run.destroyBatch();
    acknowledged = [...scene.written.values()].flat().length;
  } catch (caught) {
    violation = caught instanceof Violation ? caught.message : formatError(caught);
  }
  const { trace, time, reached } = world;
  if (trace.tail.some((line) => line.includes('"method":"replacement"')))
    world.reach('segments replaced');
  const totals = { events: time.executedCount, virtualMs: time.now(), acknowledged };
  return {
    seed,
    swarm: topics,
    violation,
    traceHash: trace.digest,
    reached,
    tail: trace.tail,
    ...totals,
  };
}

class DamageRun {
  readonly #scene: DamageScene;
  readonly #random: SeededRandom;
  /** Each broker's storage in the first round. */
  #first: ReadonlyMap<SimNode, MachineStorage> = new Map();
  #records = 0;

  constructor(scene: DamageScene, random: SeededRandom) {
    this.#scene = scene;
    this.#random = random;
  }

  async playRound(): Promise<void> {
    const scene = this.#scene;
    const { world, brokers } = scene;
    await this.#write(10);
    const earlier = new Map(brokers.map((node) => [node, copyStorage(node)]));
    if (this.#first.size === 0) this.#first = earlier;
    await this.#write(5 + this.#random.below(30));
    await scene.expectRepaired();
    const moment = choose(this.#random, moments);
    if (moment === 'shut down') await scene.stopBrokers();
    else if (moment === 'crashed') for (const node of brokers) node.kill();
    // A checkpoint comes first, since damage above it would wait for the next one to be found.
    else await scene.time.advance(16_000);
    world.reach(`damage while ${moment}`);
    const losesPower = this.#random.below(2) === 0;
    const isStopped = moment !== 'running';
    const loser =
      isStopped && this.#random.below(2) === 0 ? choose(this.#random, brokers) : undefined;
    this.#damageSegments(earlier, loser, moment === 'crashed' || losesPower);
    if (isStopped) await this.#damageRows(earlier, loser);
    if (loser !== undefined) this.#damageStorage(loser, earlier.get(loser));
    for (const node of brokers) node.start();
    if (losesPower) await this.#losePowerDuringRepair();
    await scene.expectRepaired(120_000);
    await this.#write(2);
    await scene.expectRepaired();
    await scene.expectRecords();
  }

  /** With no copy left, every replica must report the batch, refuse to read it and keep the rest. */
  async destroyBatch(): Promise<void> {
    const { world, brokers, batches, replica, run, time } = this.#scene;
    await this.#scene.stopBrokers();
    const all = batches(brokers[0], 'plain');
    const { baseOffset, lastOffset } = choose(this.#random, all).header;
    const below = offset((all.at(-1)?.header.lastOffset ?? 0) + 1);
    for (const node of brokers)
      for (const { path, header } of batches(node, 'plain'))
        if (header.baseOffset === baseOffset)
          overwrite(node.disk, path, header.at, Buffer.alloc(header.byteLength));
    for (const node of brokers) node.start();
    await time.advance(30_000);
    for (const node of brokers) {
      const log = replica(node, 'plain')?.log;
      const read = async (from: number) => log?.borrow(offset(from), { maxBytes: 1, below });
      const reported = node.running?.broker?.replicaManager?.batchRepairs.unrepaired() ?? [];
      const found = reported.map(({ from, to, obstacle }) => `${obstacle} ${from}-${to}`).join();
      const isRefused = await run(
        read(baseOffset).then(
          () => false,
          () => true,
        ),
      );
      if (
        found !== `lost ${baseOffset}-${lastOffset + 1}` ||
        !isRefused ||
        log?.endOffset !== below
      )
        throw new Violation(
          'loss-reported',
          `node ${node.id} lost offset ${baseOffset}, but reports "${found}" and ends at ${log?.endOffset}`,
        );
      await run(read(lastOffset + 1));
    }
    world.reach('batch without a copy');
  }

  async #write(count: number): Promise<void> {
    const random = this.#random;
    const record = (): KeyValue => {
      const value = `v${this.#records++}`.padEnd(choose(random, [10, 300, 1_500]));
      return { key: `k${random.below(12)}`, value: random.below(5) === 0 ? null : value };
    };
    for (let left = count; left > 0; left--) {
      const topic = choose(random, ['plain', 'compacted']);
      const records = Array.from({ length: 1 + random.below(3) }, record);
      const outcome = choose(random, ['send', 'send', 'commit', 'abort'] as const);
      if (outcome === 'send') await this.#scene.send(topic, ...records);
      else await this.#scene.transact(topic, outcome, ...records);
    }
    for (let left = 3; left > 0; left--) await this.#scene.sendToAll(record());
    // Lets the last marker arrive.
    await this.#scene.time.advance(100);
  }

  /**
   * One broker at most loses storage: it may lose the end of its logs, its metadata, journal or recent past,
   * and its copies do not count. Damage to the others is undone if it goes beyond the guarantee.
   */
  #damageSegments(
    earlier: ReadonlyMap<SimNode, MachineStorage>,
    loser: SimNode | undefined,
    meetsRecovery: boolean,
  ): void {
    const [scene, random] = [this.#scene, this.#random];
    const { world, brokers } = scene;
    const counted = brokers.filter((node) => node !== loser);
    for (const { topic } of scene.cluster.partitions()) {
      const copies = new CopyCounter(scene, topic.name, counted);
      const isCovered = (): boolean =>
        (topic.settings.compacts
          ? copies.wholeNodes().length > 0
          : ![...copies.count().values()].includes(0)) &&
        (!meetsRecovery || copies.hasAllEnds());
      for (let left = random.below(8); left > 0; left--) {
        const node = choose(random, brokers);
        const paths = filesIn(node.disk, scene.folder(topic.name));
        // An old copy of a compacted segment can be valid, and no checksum would reveal it.
        const old = topic.settings.compacts ? undefined : earlier.get(node);
        this.#damageFile(node, { paths, old, place: 'a segment' }, isCovered);
      }
      if (!topic.settings.compacts && [...copies.count().values()].includes(1))
        world.reach('batch with a single copy');
      if (copies.wholeNodes().length === 0) world.reach('no whole replica');
    }
  }

  async #damageRows(
    earlier: ReadonlyMap<SimNode, MachineStorage>,
    loser: SimNode | undefined,
  ): Promise<void> {
    const [{ world, run }, random] = [this.#scene, this.#random];
    for (const [node, old] of earlier)
      for (let left = random.below(3); left > 0; left--) {
        const table = choose(random, node === loser ? primaryTables : derivedTables);
        const kind = await run(damageRow(world, { table, now: node, earlier: old }, random));
        if (kind === undefined) continue;
        world.note(`n${node.id} ${kind} ${table}`);
        for (const situation of [`${kind} in a store`, `damaged row in ${table}`])
          world.reach(situation);
      }
  }

  #damageStorage(loser: SimNode, old: MachineStorage | undefined): void {
    const [{ world }, random] = [this.#scene, this.#random];
    // The controller cannot tell a copy from the last moments of the same process from the original.
    const isNoticed = loser.starts > 1;
    if (!isNoticed || random.below(4) > 0) {
      const paths = filesIn(loser.disk, '/data/journal', /journal$/);
      return this.#damageFile(loser, { paths, old, place: 'the journal' }, () => true);
    }
    world.reach('old copy of the directory');
    loser.loseDisk(copyStorage(this.#first.get(loser) ?? loser));
  }

  #damageFile(
    { id, disk }: SimNode,
    target: { paths: readonly string[]; old: MachineStorage | undefined; place: string },
    isCovered: () => boolean,
  ): void {
    const [scene, random] = [this.#scene, this.#random];
    const paths = target.paths.filter((path) => disk.file(path).size > 0);
    if (paths.length === 0) return;
    const [path, kind] = [choose(random, paths), choose(random, fileFaultKinds)];
    const before = contentOf(disk, path);
    const earlier = target.old === undefined ? Buffer.alloc(0) : contentOf(target.old.disk, path);
    const others = [...paths, ...filesIn(disk, scene.folder('plain'))];
    // A deletion cannot be undone, so it is tried out on the content first.
    if (kind === 'deleted file') disk.replaceContent(path, Buffer.alloc(0));
    else fileFaults[kind]({ disk, path, earlier, others, random });
    if (!isCovered() || contentOf(disk, path).equals(before))
      return disk.replaceContent(path, before);
    if (kind === 'deleted file') fileFaults[kind]({ disk, path, earlier, others, random });
    scene.world.note(`n${id} ${kind} ${path}`);
    scene.world.reach(`${kind} in ${target.place}`);
  }

  /** Cuts a broker's power a few disk operations after it has first changed a damaged log. */
  async #losePowerDuringRepair(): Promise<void> {
    const { world, time, brokers } = this.#scene;
    const node = choose(this.#random, brokers);
    const lastStep = 1 + this.#random.below(25);
    let steps = 0;
    node.onOperation = (kind, path) => {
      const isRepairing =
        node.running !== undefined && kind === 'write' && /\.(log|copied)$/.test(path);
      if (steps > 0 || isRepairing) steps++;
    };
    const deadlineMs = time.now() + 15_000;
    await time.runUntil(() => steps >= lastStep || time.now() > deadlineMs, 30_000);
    node.onOperation = undefined;
    if (steps < lastStep) return;
    world.reach('power lost during a repair');
    node.losePower();
    await time.advance(this.#random.below(3_000));
    node.start();
  }
}
