/** Applies random operations to the logs of one directory, checking each against the model. */
import type { ReadRange } from '../../../../broker/storage/log/log-reader.ts';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { decodeBatches } from '../cleaner/keyed-batches.ts';
import { keyOf, LogWorld, readWhole, runEvents } from '../log-world.ts';
import { awaitProducers, checkAll, crash, crashWithWrites } from './crash-steps.ts';
import {
  beginCompaction,
  type LogRun,
  ProducerSequences,
  randomConfig,
  randomKeyedBatch,
  randomLimits,
  randomOpaqueBatch,
} from './generators.ts';
import { check, LogModel, type ModelBatch } from './log-model.ts';
import { runRareStep } from './rare-steps.ts';

export class RandomizedLogRun implements LogRun {
  readonly world = new LogWorld();
  readonly models: LogModel[] = [];
  readonly random: SeededRandom;
  /** Counts the scenarios reached, so that tests can verify their coverage. */
  readonly reached = new Map<string, number>();
  readonly sequences = new ProducerSequences();
  /** The position of each log's sequential consumer. */
  readonly #consumed = new Map<LogModel, number>();
  #fill = 0;
  readonly logs: number;
  readonly #isKeyed: boolean; // Records have keys and are compacted.

  constructor(seed: number) {
    this.random = new SeededRandom(seed);
    const { world, random } = this;
    this.logs = 1 + random.below(9);
    this.#isKeyed = random.below(2) === 0;
    world.config = randomConfig(random, this.#isKeyed);
    world.limits = randomLimits(random);
    const latency = random.fork('latency');
    const scale = random.below(4);
    world.disk.latency = () => latency.below(10) * scale * 0.1;
    if (seed % 4 === 0) world.disk.allowsInlineWrite = () => latency.below(4) > 0;
    if (seed % 4 === 1) world.disk.allowsInlineRead = () => latency.below(8) > 0;
    world.stores.flushMs = scale * random.below(20) * 0.3;
  }

  async run(steps: number): Promise<void> {
    await this.world.start();
    for (let partition = 0; partition < this.logs; partition++) {
      await this.world.create(partition);
      this.models.push(new LogModel());
    }
    for (let step = 0; step < steps; step++) await this.#step();
    await crash(this, 'kill');
  }

  async #step(): Promise<void> {
    const partition = this.random.below(this.logs);
    const log = this.world.log(partition);
    const model = this.model(partition);
    if (this.#isKeyed && this.random.below(15) === 0) return this.#compact(partition, log, model);
    const dice = this.random.below(100);
    if (dice < 40) this.append(log, model);
    else if (dice < 45) await this.burst();
    else if (dice < 62) await this.world.settle(this.random.below(30) / 10);
    else if (dice < 80) await this.#read(log, model);
    else if (dice < 85) this.#raiseWatermark(log, model);
    else if (dice < 88) await this.#truncate(log, model);
    else if (dice < 90) await this.#deleteRecords(log, model);
    else if (dice < 92) await this.#beginEpoch(log, model);
    else if (dice < 94) await this.world.run(this.world.directory.checkpoint());
    else if (dice < 95) await this.#recreate(partition);
    else if (dice < 96) await this.world.settle(300);
    else if (dice < 97) await this.#stop();
    else if (dice < 98) await crashWithWrites(this);
    else await runRareStep(this, partition);
    if (this.world.fatal !== undefined) throw new Error('fatal', { cause: this.world.fatal });
  }

  async burst(): Promise<void> {
    for (const [partition, model] of this.models.entries())
      this.append(this.world.log(partition), model);
    await this.world.settle(this.random.below(8));
  }

  append(log: PartitionLog, model: LogModel, count = 1 + this.random.below(4)): void {
    const added: ModelBatch[] = [];
    let end = model.end;
    const epoch = model.epoch + (this.random.below(12) === 0 ? 1 : 0);
    for (let index = 0; index < count; index++) {
      const offsets = 1 + this.random.below(3);
      const producerId = this.random.below(3) === 0 ? this.random.below(3) : -1;
      const baseSequence = this.sequences.take(model, producerId, offsets);
      const header = { baseOffset: end, epoch, producerId, baseSequence };
      const bytes = this.#isKeyed
        ? randomKeyedBatch(this.random, header, offsets)
        : randomOpaqueBatch(this.random, header, { count: offsets, fill: this.#fill++ & 0xff });
      const records = this.#isKeyed ? decodeBatches(bytes)[0]?.records : undefined;
      added.push({
        bytes,
        baseOffset: end,
        endOffset: end + offsets,
        epoch,
        producerId,
        baseSequence,
        ...(records === undefined ? {} : { records }),
      });
      end += offsets;
    }
    const result = log.append(added.map((batch) => batch.bytes));
    const isAccepted = log.logEndOffset === end && result.kind === 'accepted';
    check(isAccepted, () => `the append is accepted: ${JSON.stringify(result)}`);
    model.batches.push(...added);
    model.noteStored(log);
  }

  async #read(log: PartitionLog, model: LogModel): Promise<void> {
    model.noteStored(log);
    if (model.end === model.logStart) return;
    const from = model.logStart + this.random.below(model.end - model.logStart);
    const upTo = from + this.random.below(model.end - from + 1);
    const maxBytes = 1 + this.random.below(2000);
    await this.#checkRead(log, model, { from: offset(from), maxBytes, upTo: offset(upTo) });
    if (this.world.disk.allowsInlineRead !== undefined) await this.#consume(log, model, maxBytes);
  }

  /** Continues where the log's consumer stopped, which may be before a truncation or a compaction. */
  async #consume(log: PartitionLog, model: LogModel, maxBytes: number): Promise<void> {
    const position = this.#consumed.get(model) ?? 0;
    const from = offset(
      position >= model.logStart && position < model.end ? position : model.logStart,
    );
    const request = { from, maxBytes, upTo: offset(model.end), mayReadInline: true };
    this.#consumed.set(model, await this.#checkRead(log, model, request));
  }

  /** Returns the offset to read next. */
  async #checkRead(log: PartitionLog, model: LogModel, request: ReadRange): Promise<number> {
    const { from, upTo } = request;
    const reading = log.read(request);
    if (reading instanceof Promise) this.count('read from files');
    else
      this.count(log.isInMemory(from) || reading.bytes === 0 ? 'read from memory' : 'read inline');
    const read = await this.world.run(Promise.resolve(reading));
    check(
      read.endOffset <= Math.max(upTo, from),
      () => `${read.endOffset} <= ${Math.max(upTo, from)}`,
    );
    if (model.isCompacted) {
      model.checkCompacted(Buffer.concat(read.buffers), from, read.endOffset);
      return read.endOffset;
    }
    const isSame = Buffer.concat(read.buffers).equals(model.bytesOf(from, read.endOffset));
    check(isSame, () => `the bytes from ${from} to ${read.endOffset}`);
    const first = model.batches.find((batch) => batch.endOffset > from);
    if (first !== undefined && first.endOffset <= upTo)
      check(read.bytes > 0, () => `a batch at ${from} is read`);
    return read.endOffset;
  }

  /** Compacts to completion, or crashes at a random step. */
  async #compact(partition: number, log: PartitionLog, model: LogModel): Promise<void> {
    model.noteStored(log);
    model.isCompacted = true;
    // As for max.compaction.lag.ms. A crash may interrupt it.
    if (this.random.below(3) === 0) log.rewriter.roll().catch(() => undefined);
    const running = beginCompaction(this.world, this.random, partition);
    if (this.random.below(3) === 0) {
      running.catch(() => undefined);
      await runEvents(this.world, this.random.below(80));
      this.count('crash during compaction');
      await crash(this, this.random.below(2) === 0 ? 'kill' : 'power');
      return;
    }
    if (this.random.below(2) === 0) {
      // Append and read concurrently.
      for (let step = 0; step < 3; step++) {
        if (this.random.below(2) === 0) this.append(log, model);
        else await this.#read(log, model);
        await this.world.settle(this.random.below(10) / 10);
      }
    }
    const { kind } = (await this.world.run(running)) ?? {};
    this.count(`compaction ${kind}`);
    model.noteStored(log);
    model.checkTable(await readWhole(this.world, log));
  }

  #raiseWatermark(log: PartitionLog, model: LogModel): void {
    model.noteStored(log);
    const range = log.storedEnd - model.highWatermark;
    if (range <= 0) return;
    model.highWatermark += this.random.below(range + 1);
    model.compactedBelow = Math.max(model.compactedBelow, model.highWatermark);
    log.setHighWatermark(offset(model.highWatermark));
  }

  async #truncate(log: PartitionLog, model: LogModel): Promise<void> {
    // A crash may lower the saved high watermark, but replication never truncates below the real
    // one.
    const reachedOnce = model.isCompacted ? model.compactedBelow : 0;
    const least = Math.max(model.highWatermark, model.logStart, Math.min(reachedOnce, model.end));
    const to = least + this.random.below(model.end - least + 2);
    model.truncatingTo = Math.min(model.boundary(to), model.end);
    const truncation = log.truncation.truncateTo(offset(to), { keepCopy: false });
    if (this.random.below(3) === 0) {
      truncation.catch(() => undefined);
      await runEvents(this.world, this.random.below(80));
      this.count('crash during truncation');
      await crash(this, this.random.below(2) === 0 ? 'kill' : 'power');
      return;
    }
    const reached = await this.world.run(truncation);
    check(
      reached === model.truncatingTo,
      () => `truncated to ${reached}, expected ${model.truncatingTo}`,
    );
    model.truncateTo(model.truncatingTo);
    model.truncatingTo = undefined;
    check(log.logEndOffset === model.end, () => `${log.logEndOffset} is ${model.end}`);
    check(log.storedEnd === model.end, () => `${log.storedEnd} is ${model.end}`);
    model.stored = model.end;
    model.checkDerived(log);
    this.count('truncation');
    this.sequences.reset(model);
  }

  async #deleteRecords(log: PartitionLog, model: LogModel): Promise<void> {
    const range = model.highWatermark - model.logStart;
    if (range <= 0) return;
    model.deletingTo = model.logStart + 1 + this.random.below(range);
    const deleting = log.retention.deleteRecords(offset(model.deletingTo));
    if (this.random.below(4) === 0) {
      deleting.catch(() => undefined);
      await runEvents(this.world, this.random.below(60));
      await crash(this, this.random.below(2) === 0 ? 'kill' : 'power');
      return;
    }
    await this.world.run(deleting);
    model.logStart = model.deletingTo;
    model.deletingTo = undefined;
    check(
      log.logStartOffset === model.logStart,
      () => `${log.logStartOffset} is ${model.logStart}`,
    );
    this.count('deleted records');
  }

  async #beginEpoch(log: PartitionLog, model: LogModel): Promise<void> {
    const epoch = leaderEpoch(model.epoch + 1);
    await this.world.run(log.metadata.beginEpoch(epoch, log.logEndOffset));
    model.begun.push({ epoch, startOffset: offset(model.end) });
    check(log.epochs.at(-1)?.epoch === epoch, () => `${log.epochs.at(-1)?.epoch} is ${epoch}`);
  }

  /** Deletes and recreates the log. Nothing of the old one may come back. */
  async #recreate(partition: number): Promise<void> {
    await this.world.run(this.world.directory.delete([keyOf(partition)]));
    await this.world.create(partition);
    this.models[partition] = new LogModel();
    this.sequences.reset(this.model(partition));
    this.count('recreated');
  }

  async #stop(): Promise<void> {
    await this.world.stop();
    for (const model of this.models) model.stored = model.end;
    await this.world.start();
    check(this.world.directory.recovered.length === 0, () => 'nothing is recovered');
    await awaitProducers(this);
    checkAll(this, () => true, 'clean shutdown');
    this.count('clean shutdown');
  }

  model(partition: number): LogModel {
    const model = this.models[partition];
    if (model === undefined) throw new Error(`no model for partition ${partition}`);
    return model;
  }

  count(scenario: string): void {
    this.reached.set(scenario, (this.reached.get(scenario) ?? 0) + 1);
  }
}
