/** The crash steps of the randomized test, and the checks that follow each restart. */
import type { FaultRule } from '../../../../tools/testing/virtual/disk-faults.ts';
import { readWhole } from '../log-world.ts';
import { damageStored } from './corruption-steps.ts';
import type { LogRun } from './generators.ts';
import { check } from './log-model.ts';

const modes = ['drop', 'keep', 'prefix', 'random'] as const;

/** Records each log's stored end, which must survive the next crash. */
export function noteStored(run: LogRun): void {
  for (const [partition, model] of run.models.entries()) model.noteStored(run.world.log(partition));
}

/** Records the stored ends, then crashes and restarts. */
export async function crash(run: LogRun, kind: 'kill' | 'power', fault?: FaultRule): Promise<void> {
  noteStored(run);
  await crashAndCheck(run, kind, fault);
}

/** Kills the process or cuts the power, removes `fault`, restarts and checks all logs. */
export async function crashAndCheck(
  run: LogRun,
  kind: 'kill' | 'power',
  fault?: FaultRule,
): Promise<void> {
  const { world, random } = run;
  const isOs = world.config.flush === 'os';
  const mode = modes[random.below(4)] ?? 'drop';
  if (kind === 'kill') world.kill();
  else world.powerLoss(random, mode);
  fault?.remove();
  run.count(`crash by ${kind}`);
  if (world.usesJournal) run.count('journal in use');
  const isCorrupted = kind === 'kill' && random.below(4) === 0;
  const damage = isCorrupted ? damageStored(run) : undefined;
  if (random.below(damage === undefined ? 5 : 2) === 0) {
    // Crash again during startup, so that recovery has to be repeated.
    await world.startAndDie(random.below(60));
    if (kind === 'kill') world.kill();
    else world.powerLoss(random, mode);
    run.count('crash during start');
  }
  await world.start();
  await truncateAtDamage(run);
  await damage?.checkStart();
  await clearDamage(run);
  await awaitProducers(run);
  for (const report of world.directory.recovered) {
    run.count(`recovered ${report.verdict}`);
    // Only unflushed writes that reached the disk out of order look like damage.
    const isOrdered = kind === 'kill' || mode === 'drop' || mode === 'keep';
    const model = run.model(report.key.partition);
    const isAllStored = !isOs && model.stored === model.end;
    const isCorrupted = damage?.partition === report.key.partition;
    check(
      report.verdict !== 'damaged' || isCorrupted || !(isOrdered || isAllStored),
      () =>
        `rule torn-tail-or-corruption: an intact log is not reported as damaged: ${kind} ${mode} ${JSON.stringify(report)}`,
    );
  }
  const isKept = (partition: number): boolean =>
    (kind === 'kill' || !isOs) && damage?.partition !== partition;
  checkAll(run, isKept, `${kind} ${mode}`);
  const partition = random.below(run.logs);
  const model = run.model(partition);
  if (model.isCompacted || random.below(2) === 0) await checkBytes(run, partition);
  // Recovered batches count as stored, so they must survive an immediate power loss.
  if (random.below(8) > 0) return;
  world.powerLoss(random, 'drop');
  await world.start();
  await awaitProducers(run);
  checkAll(run, () => true, 'power lost again');
}

/** Recovery leaves damage in place if intact batches follow. No replica repairs it here, so cut it off. */
async function truncateAtDamage(run: LogRun): Promise<void> {
  for (const partition of run.models.keys()) {
    const log = run.world.log(partition);
    const at = log.integrity.damage?.at;
    if (at === undefined || at >= log.logEndOffset) continue;
    run.count('damage left in place');
    if (at <= log.logStartOffset) {
      await run.world.run(log.truncation.resetTo(log.logStartOffset));
      continue;
    }
    if (at < log.highWatermark) log.setHighWatermark(at);
    await run.world.run(log.truncation.truncateTo(at, { keepCopy: false }));
  }
}

/** As a replica does when it rejoins the ISR. */
async function clearDamage({ world, models }: LogRun): Promise<void> {
  for (const [partition, model] of models.entries()) {
    const log = world.log(partition);
    if (log.integrity.damage === undefined) continue;
    model.wasDamaged = true;
    await world.run(log.integrity.clearDamage());
  }
}

/** Recovery saves no producers for a log that holds damage, so later starts may have to replay them. */
export async function awaitProducers({ world, models }: LogRun): Promise<void> {
  for (const [partition, { wasDamaged }] of models.entries())
    if (wasDamaged)
      await world.time.runUntil(() => world.log(partition).producers.current !== undefined, 10_000);
}

/** Compares the log with the model: byte for byte, or by key-value table once compacted. */
export async function checkBytes(run: LogRun, partition: number): Promise<void> {
  const { world } = run;
  const log = world.log(partition);
  const model = run.model(partition);
  const read = await readWhole(world, log);
  if (model.isCompacted) {
    model.checkTable(read);
    return;
  }
  const isSame = read.equals(model.bytesOf(log.logStartOffset, log.logEndOffset));
  check(
    isSame,
    () =>
      `rule flush-before-send: the bytes from ${log.logStartOffset} to ${log.logEndOffset} are unchanged`,
  );
}

/** Checks every log's bounds, epochs and producer state after a restart. */
export function checkAll(
  run: LogRun,
  isStoredKept: (partition: number) => boolean,
  how: string,
): void {
  const { world, models } = run;
  for (const [partition, model] of models.entries()) {
    const log = world.log(partition);
    try {
      model.checkAfterCrash(log, isStoredKept(partition));
      model.checkDerived(log);
    } catch (error) {
      const report = world.directory.recovered.find(
        (candidate) => candidate.key.partition === partition,
      );
      const context = `log ${partition} after ${how}: ${JSON.stringify(report)}`;
      throw new Error(context, { cause: error });
    }
    run.sequences.reset(model);
  }
}

/** Crashes while appends are in flight. */
export async function crashWithWrites(run: LogRun): Promise<void> {
  const { world, random, models } = run;
  for (const [partition, model] of models.entries()) {
    if (random.below(2) === 0) run.append(world.log(partition), model);
  }
  if (random.below(2) === 0) await run.burst();
  await world.settle(random.below(40) / 10);
  await crash(run, random.below(2) === 0 ? 'kill' : 'power');
}
