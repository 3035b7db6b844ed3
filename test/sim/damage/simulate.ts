/**
 * Damages the files of several brokers at once, round after round, and checks that every record comes
 * back without an operator while one intact copy of it exists. Some seeds end by destroying all copies
 * of a batch, which must then be reported.
 */

import { offset } from '../../../proto/model/offset.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import type { MachineStorage } from '../../../tools/testing/virtual/virtual-node.ts';
import { copyStorage } from '../cluster/machine-storage.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { choose, formatError, type RunResult, Violation, World } from '../world.ts';
import { CopyCounter, type Loser, losses } from './copies.ts';
import { type FileFault, fileFaultKinds, fileFaults } from './faults.ts';
import { contentOf, filesIn, overwrite } from './log-files.ts';
import { damageRow, derivedTables, primaryTables, rowFaultKinds } from './row-faults.ts';
import { type DamageScene, type KeyValue, startDamageScene } from './scene.ts';

const rounds = 3;

/** The state of the brokers when the damage happens. `crashed` ones have batches above their checkpoints. */
const moments = ['running', 'shut down', 'crashed'] as const;

const places = [
  'a segment',
  'a compacted segment',
  'an internal topic',
  'the journal',
  'a small file',
] as const;

export const damageGoals: readonly string[] = [
  ...fileFaultKinds.flatMap((kind) => places.map((place) => `${kind} in ${place}`)),
  ...['identity', 'clean-stop', 'formation', 'stop-reserve'].map(
    (name) => `damage to /data/${name}`,
  ),
  ...rowFaultKinds.map((kind) => `${kind} in a store`),
  ...[...primaryTables, ...derivedTables].map((table) => `damaged row in ${table}`),
  ...moments.map((moment) => `damage while ${moment}`),
  ...losses.map((loss) => `a broker lost its ${loss}`),
  'start refused',
  'compacted-log-outdated',
  'log-damaged old copy of a compacted segment',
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
  world.logListeners.push((_, fields) => {
    if ('method' in fields && fields.method === 'replacement') world.reach('segments replaced');
  });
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
    // With this little memory, a log's producers are read back from the snapshots that get damaged.
    const bounds =
      world.random.fork('producer budget').below(2) === 0 ? { maxProducerBytes: 512 } : {};
    const scene = await startDamageScene(topics, { world, bounds });
    const run = new DamageRun(scene, random);
    for (let round = 0; round < rounds; round++) await run.playRound();
    if (random.below(3) === 0) await run.destroyBatch();
    acknowledged = [...scene.written.values()].flat().length;
  } catch (caught) {
    violation = caught instanceof Violation ? caught.message : formatError(caught);
  }
  return { ...world.outcome, seed, swarm: topics, violation, acknowledged };
}

class DamageRun {
  readonly #scene: DamageScene;
  readonly #random: SeededRandom;
  /** Each broker's storage in the first round. */
  #first: ReadonlyMap<SimNode, MachineStorage> = new Map();
  /** The one broker that may lose storage in this round. With two, an election must wait. */
  #losing: SimNode | undefined;
  #records = 0;
  /** The offset that each group has committed, or undefined if it was deleted. */
  readonly #offsets = new Map<string, bigint | undefined>();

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
    const loser = isStopped && this.#random.below(3) > 0 ? this.#chooseLoser(earlier) : undefined;
    this.#losing = loser?.node;
    this.#damageSegments(earlier, loser, moment === 'crashed' || losesPower);
    if (isStopped) for (const [node, old] of earlier) await this.#damageAndStart(node, old, loser);
    if (losesPower) await this.#losePowerDuringRepair();
    // An old copy of a segment looks valid from outside, so give the scrubber time to find it.
    await scene.time.advance(5_000);
    await scene.expectRepaired(120_000);
    await this.#expectOffsets();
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
      const read = async (from: number) =>
        replica(node, 'plain')?.reader.read({ from: offset(from), maxBytes: 1, upTo: below });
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
        log?.logEndOffset !== below
      )
        throw new Violation(
          'loss-reported',
          `node ${node.id} lost offset ${baseOffset}, but reports "${found}" and ends at ${log?.logEndOffset}`,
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
    await this.#changeGroup(`g${random.below(3)}`);
    // Lets the last marker arrive.
    await this.#scene.time.advance(100);
  }

  async #changeGroup(group: string): Promise<void> {
    const { client, run } = this.#scene;
    const isDeleted = this.#offsets.get(group) !== undefined && this.#random.below(2) === 0;
    if (isDeleted) await run(client.groups.delete(group));
    const steps = isDeleted
      ? []
      : await run(client.groups.reset(group, { topic: 'a', to: 'latest' }));
    this.#offsets.set(group, steps[0]?.to);
  }

  async #expectOffsets(): Promise<void> {
    const { client, run } = this.#scene;
    for (const [group, expected] of this.#offsets) {
      const [step] = await run(
        client.groups.reset(group, { topic: 'a', to: 'latest', dryRun: true }),
      );
      if (step?.from !== expected)
        throw new Violation('offsets', `group ${group} is at ${step?.from}, not ${expected}`);
    }
  }

  /** Chooses the broker that loses storage, and rolls its directory back if that is the loss. */
  #chooseLoser(earlier: ReadonlyMap<SimNode, MachineStorage>): Loser {
    const [{ world, brokers }, random] = [this.#scene, this.#random];
    const [node, loss] = [choose(random, brokers), choose(random, losses)];
    // The controller cannot tell a copy from the last moments of the same process from the original.
    const copies = loss === 'recent past' ? earlier : this.#first;
    if (loss.endsWith('past')) node.loseDisk(copyStorage(copies.get(node) ?? node));
    world.reach(`a broker lost its ${loss}`);
    return { node, loss };
  }

  /**
   * Damage is undone if it goes beyond the guarantee: if it takes a batch's last copy, or the last whole
   * replica of a compacted log, or if recovery would find that a second broker has lost the end of a log.
   * Nor can any checksum tell a batch from that of another log with the same offset, epoch and size.
   */
  #damageSegments(
    earlier: ReadonlyMap<SimNode, MachineStorage>,
    loser: Loser | undefined,
    meetsRecovery: boolean,
  ): void {
    const [scene, random] = [this.#scene, this.#random];
    const { world, brokers } = scene;
    for (const { topic } of scene.cluster.partitions()) {
      const { compacts } = topic.settings;
      const copies = new CopyCounter(scene, topic.name, loser);
      const isCovered = (fault: FileFault): boolean =>
        (compacts ? copies.wholeNodes().length > 0 : ![...copies.count().values()].includes(0)) &&
        (!meetsRecovery || copies.hasAllEnds()) &&
        // An old copy of a compacted segment also has other batches, but must be detected.
        ((compacts && fault !== 'misplaced block') || !copies.hasImpostor());
      const kind = compacts ? 'a compacted segment' : 'a segment';
      const place = topic.name.startsWith('__') ? 'an internal topic' : kind;
      for (let left = random.below(8); left > 0; left--) {
        const node = choose(random, brokers);
        const paths = filesIn(node.disk, scene.folder(topic.name));
        this.#damageFile(node, { paths, old: earlier.get(node), place }, isCovered);
      }
      if (!compacts && [...copies.count().values()].includes(1))
        world.reach('batch with a single copy');
      if (copies.wholeNodes().length === 0) world.reach('no whole replica');
    }
  }

  /**
   * Damages a stopped broker's other files. It may then refuse to start, with an error that names the
   * file and the guide. In that case it is started with the files that it had before.
   */
  async #damageAndStart(
    node: SimNode,
    old: MachineStorage,
    loser: Loser | undefined,
  ): Promise<void> {
    const [{ world, time }, random] = [this.#scene, this.#random];
    const loss = node === loser?.node ? loser.loss : undefined;
    if (loss === 'journal') {
      const paths = filesIn(node.disk, '/data/journal', /journal$/);
      this.#damageFile(node, { paths, old, place: 'the journal' }, () => true);
    }
    const before = copyStorage(node);
    await this.#damageRows(node, old, loss === 'metadata' ? primaryTables : derivedTables);
    if (random.below(2) === 0) {
      const paths = filesIn(node.disk, '/data', /./);
      // A directory without its identity counts as lost storage.
      const isCovered = (fault: FileFault): boolean =>
        fault !== 'deleted file' ||
        contentOf(node.disk, '/data/identity').length > 0 ||
        (this.#losing ??= node) === node;
      this.#damageFile(node, { paths, old, place: 'a small file' }, isCovered);
    }
    node.start();
    await time.runUntil(() => node.running !== undefined || node.failure !== undefined, 30_000);
    if (node.failure === undefined) return;
    if (!/\/data\/[a-z].*docs\/operations\//.test(node.failure))
      throw new Violation('refusal', `node ${node.id} names no file or no fix: ${node.failure}`);
    world.reach('start refused');
    node.loseDisk(before);
    node.start();
  }

  async #damageRows(node: SimNode, old: MachineStorage, tables: readonly string[]): Promise<void> {
    const [{ world, run }, random] = [this.#scene, this.#random];
    for (let left = random.below(3); left > 0; left--) {
      const table = choose(random, tables);
      const kind = await run(damageRow(world, { table, now: node, earlier: old }, random));
      if (kind === undefined) continue;
      world.note(`n${node.id} ${kind} ${table}`);
      for (const situation of [`${kind} in a store`, `damaged row in ${table}`])
        world.reach(situation);
    }
  }

  #damageFile(
    { id, disk }: SimNode,
    target: {
      paths: readonly string[];
      old: MachineStorage | undefined;
      place: (typeof places)[number];
    },
    isCovered: (fault: FileFault) => boolean,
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
    if (!isCovered(kind) || contentOf(disk, path).equals(before))
      return disk.replaceContent(path, before);
    if (kind === 'deleted file') fileFaults[kind]({ disk, path, earlier, others, random });
    scene.world.note(`n${id} ${kind} ${path}`);
    scene.world.reach(`${kind} in ${target.place}`);
    if (target.place === 'a small file') scene.world.reach(`damage to ${path}`);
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
