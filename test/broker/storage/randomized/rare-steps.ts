/**
 * The rare steps of the randomized test: disk faults, retention, resets and badly timed crashes.
 */
import type { LogFailure } from '../../../../broker/storage/log/log-truncation.ts';
import { offset } from '../../../../proto/model/offset.ts';
import {
  allOf,
  failWith,
  hang,
  nth,
  onOperation,
  onPath,
  shortTo,
} from '../../../support/runtime/disk-faults.ts';
import { keyOf } from '../log-world.ts';
import { readDamaged } from './corruption-steps.ts';
import { checkBytes, crash, crashAndCheck, noteStored } from './crash-steps.ts';
import { type LogRun, stalledMs } from './generators.ts';
import { check, LogModel } from './log-model.ts';

type RareStep = (run: LogRun, partition: number) => Promise<void>;

const rareSteps: readonly RareStep[] = [
  shortWrites,
  failedFlush,
  hungDisk,
  slowFlush,
  slowFlush,
  fullDisk,
  reserve,
  readDamaged,
  readDamaged,
  retain,
  resetLog,
  crashDuringShutdown,
  recreateDuringJournalWrite,
];

export async function runRareStep(run: LogRun, partition: number): Promise<void> {
  await rareSteps[run.random.below(rareSteps.length)]?.(run, partition);
}

/** The disk accepts only part of each write. */
async function shortWrites(run: LogRun, partition: number): Promise<void> {
  const { world, random } = run;
  const fault = world.disk.faults.add(onOperation('write'), shortTo(1 + random.below(200)));
  run.append(world.log(partition), run.model(partition));
  if (random.below(2) === 0) await run.burst();
  await world.settle(50);
  fault.remove();
  if (fault.hitCount > 0) run.count('short write');
}

/** A flush fails. Everything reported as stored must still survive a power loss. */
async function failedFlush(run: LogRun, partition: number): Promise<void> {
  const { world, random } = run;
  const which = allOf(onOperation('sync'), nth(1 + random.below(3)));
  const fault = world.disk.faults.add(which, failWith('EIO'));
  run.append(world.log(partition), run.model(partition));
  if (random.below(2) === 0) await run.burst();
  await world.settle(100);
  fault.remove();
  if (fault.hitCount === 0) return;
  run.count('flush failed');
  // A restart before the power loss still sees the unflushed bytes in the page cache.
  if (random.below(2) === 0) await crash(run, 'kill');
  await crash(run, 'power');
}

/** A flush hangs. That must be reported, and then be fatal. */
async function hungDisk(run: LogRun, partition: number): Promise<void> {
  const { world, random } = run;
  world.stalledMs = 0;
  const fault = world.disk.faults.add(onOperation('sync'), hang);
  run.append(world.log(partition), run.model(partition));
  // At flush=os, the first flush is that of a checkpoint.
  await world.time.runUntil(() => fault.hitCount > 0, 4 * stalledMs);
  await world.settle(3 * stalledMs);
  if (fault.hitCount > 0) {
    check(world.stalledMs >= stalledMs, () => 'rule hung-flush-is-fatal: a hung disk is reported');
    check(world.fatal !== undefined, () => 'rule hung-flush-is-fatal: a hung disk is fatal');
    run.count('disk hung');
  }
  await crash(run, random.below(2) === 0 ? 'kill' : 'power', fault);
}

/** Segments roll while a flush is stalled, and then the power fails. */
async function slowFlush(run: LogRun, partition: number): Promise<void> {
  const { world, random } = run;
  const fault = world.disk.faults.add(onOperation('sync'), hang);
  for (let left = 4 + random.below(8); left > 0; left--) {
    run.append(world.log(partition), run.model(partition));
    await world.settle(random.below(4));
  }
  await crash(run, 'power', fault);
  await checkBytes(run, partition);
}

/** The disk fills up mid-write. Discarded batches must stay gone, and appends must resume. */
async function fullDisk(run: LogRun, partition: number): Promise<void> {
  const { world, random, models } = run;
  const failed = new Set<number>();
  for (const [number, model] of models.entries()) {
    const onFailure = ({ logEndOffset }: LogFailure): void => {
      failed.add(number);
      model.failedAt(logEndOffset);
    };
    world.log(number).listener = { onStored: () => undefined, onFailure };
  }
  await world.settle(50);
  world.disk.capacityBytes = world.disk.usedBytes + random.below(1_000);
  if (world.log(partition).capacity.checkAppend(2_000) === undefined)
    run.append(world.log(partition), run.model(partition));
  await world.settle(100);
  if (failed.size > 0) run.count('disk full');
  const isOver = random.below(2) === 0;
  if (isOver) world.disk.capacityBytes = 2 ** 40;
  if (isOver && world.fatal === undefined) await serviceResumes(run);
  for (const number of models.keys()) world.log(number).listener = undefined;
  if (isOver && world.fatal === undefined) return;
  world.disk.capacityBytes = 2 ** 40;
  await crash(run, random.below(2) === 0 ? 'kill' : 'power');
}

async function serviceResumes(run: LogRun): Promise<void> {
  const { world } = run;
  for (const [partition, model] of run.models.entries()) {
    const log = world.log(partition);
    for (let tries = 0; log.capacity.checkAppend(10_000) !== undefined; tries++) {
      check(
        tries < 10,
        () => `rule disk-reserve: service resumes: ${log.capacity.checkAppend(10_000)}`,
      );
      await world.settle(1_100);
    }
    run.sequences.reset(model);
    model.noteEpochs(log);
  }
}

/** With little space above the reserve, appends must be rejected before they use it. */
async function reserve(run: LogRun, partition: number): Promise<void> {
  const { world, random } = run;
  const { reserveBytes = 0 } = world.limits;
  const log = world.log(partition);
  const model = run.model(partition);
  if (reserveBytes === 0) return;
  await world.settle(50);
  const spareBytes = random.below(3_000);
  world.disk.capacityBytes = world.disk.usedBytes + reserveBytes + spareBytes;
  await world.settle(1_100);
  log.capacity.checkAppend(1);
  await world.settle(20);
  let accepted = 0;
  while (log.capacity.checkAppend(700) === undefined) {
    const before = log.capacity.unstoredBytes;
    run.append(log, model, 1);
    accepted += log.capacity.unstoredBytes - before;
    check(
      accepted <= spareBytes + 700,
      () => `rule disk-reserve: the reserve is kept: ${accepted} of ${spareBytes}`,
    );
  }
  run.count('reserve kept');
  world.disk.capacityBytes = 2 ** 40;
  await serviceResumes(run);
}

/** Retention by size or by age. */
async function retain(run: LogRun, partition: number): Promise<void> {
  const { world, random } = run;
  const log = world.log(partition);
  const model = run.model(partition);
  const { config } = log.metadata;
  const isByAge = random.below(3) === 0;
  const retention = isByAge ? { retentionMs: 0 } : { retentionBytes: random.below(3_000) };
  log.metadata.configure({ ...config, ...retention });
  await world.run(log.retention.apply());
  log.metadata.configure(config);
  if (log.logStartOffset === model.logStart) return;
  check(
    log.logStartOffset <= model.highWatermark,
    () => `rule retention-and-resets: retention stays below the watermark: ${log.logStartOffset}`,
  );
  model.logStart = log.logStartOffset;
  run.count('retained');
}

/** Resets the log to a later offset, as when a follower falls behind its leader's log start. */
async function resetLog(run: LogRun, partition: number): Promise<void> {
  const { world, random } = run;
  const model = new LogModel();
  model.logStart = run.model(partition).end + random.below(5);
  model.highWatermark = model.logStart;
  model.stored = model.logStart;
  await world.run(world.log(partition).truncation.resetTo(offset(model.logStart)));
  run.models[partition] = model;
  run.sequences.reset(model);
  run.count('log reset');
}

/** Crashes while the clean-shutdown marker is being written. */
async function crashDuringShutdown(run: LogRun): Promise<void> {
  const { world, random } = run;
  await world.settle(50);
  noteStored(run);
  world.directory.close({ brokerEpoch: undefined }).catch(() => undefined);
  const marker = allOf(onOperation('write', 'sync', 'rename'), onPath(/clean-stop/));
  const fault = world.disk.faults.add(allOf(marker, nth(1 + random.below(3))), hang);
  await world.settle(500);
  await crashAndCheck(run, random.below(2) === 0 ? 'kill' : 'power', fault);
  run.count('crash during shutdown');
}

/** Recreates a log while a journal block is in flight, and then loses power. */
async function recreateDuringJournalWrite(run: LogRun, partition: number): Promise<void> {
  const { world, random } = run;
  await run.burst();
  await world.run(world.directory.delete([keyOf(partition)]));
  const journal = allOf(onOperation('sync'), onPath(/\.journal$/));
  const fault = world.disk.faults.add(journal, hang);
  for (const [other, model] of run.models.entries()) {
    if (other !== partition) run.append(world.log(other), model);
  }
  await world.settle(5);
  await world.create(partition);
  run.models[partition] = new LogModel();
  run.sequences.reset(run.model(partition));
  if (fault.hitCount > 0) run.count('recreated during a journal write');
  await crash(run, 'power', fault);
  await run.burst();
  await world.settle(random.below(30));
  await crash(run, 'power');
}
