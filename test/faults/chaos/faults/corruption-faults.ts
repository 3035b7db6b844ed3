/**
 * Faults that corrupt, truncate or delete a node's files. The node must detect the damage, log it
 * and replicate the missing data. Each damages one node of a healthy cluster.
 */

import {
  closeSync,
  existsSync,
  fsyncSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  statSync,
  truncateSync,
  writeSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../../../tools/testing/cluster-view.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { oneOf } from '../../fuzz/random.ts';
import { addVoter, removeVoter } from './admin-faults.ts';
import { type FaultContext, othersThan } from './fault.ts';
import { killHard } from './process-faults.ts';

/** The newest segments are spared when detection is required: only sealed segments are scrubbed. */
const sparedSegments = 2;
const detectionTimeoutMs = 180_000;

/**
 * Kills every node, damages the end of each log on one of them, and restarts that node before the
 * last intact one. The node may be unable to detect the damage; no acknowledged record may be lost.
 */
export async function tearLogTails(context: FaultContext): Promise<void> {
  const { cluster, random, stats } = context;
  const node = cluster.node(context.node);
  const others = othersThan(cluster, node.id);
  // The damaged node is killed last, so that it stays eligible for election.
  for (const id of [...others, node.id]) {
    await killHard(context, id);
    await sleep(random.below(500));
  }
  const tornLogs = new Map<string, string>();
  for (const segments of listSegments(node.data)) {
    const last = segments.at(-1);
    if (last === undefined || statSync(last).size === 0) continue;
    if (random.below(4) === 0) rmSync(last);
    else truncateSync(last, Math.max(0, statSync(last).size - 1 - random.below(2_000)));
    tornLogs.set(dirname(last), describeSegments(dirname(last)));
    stats.filesCorrupted++;
  }
  node.start();
  for (const id of others) {
    cluster.node(id).start();
    await sleep(context.durationMs);
  }
  // An idle log stays in the ISR until a read or the scrubber finds its damage. The cluster looks
  // healthy meanwhile, and the next fault could damage a second replica of the same partition.
  await node.ready(detectionTimeoutMs);
  for (const [folder, torn] of tornLogs)
    await waitForRepair(folder, () => !existsSync(folder) || describeSegments(folder) !== torn);
}

/** Flips a bit in a sealed segment while the node is running. */
export async function corruptLiveSegment(context: FaultContext): Promise<void> {
  const node = context.cluster.node(context.node);
  // The node may have just restarted while the cluster still looks healthy. Its recovery would
  // silently restore the byte from the flush journal.
  await node.ready(detectionTimeoutMs);
  const path = pickSealedSegment(node.data, context.random);
  if (path === undefined) return;
  const isRepaired = watchRepair(node.logPath, path);
  try {
    flipRandomBit(path, context.random);
  } catch (caught) {
    if (isRepaired()) return;
    throw caught;
  }
  context.stats.filesCorrupted++;
  await waitForRepair(path, isRepaired);
}

/** Corrupts, truncates or deletes a sealed segment while the node is down. */
export async function corruptOfflineSegment(context: FaultContext): Promise<void> {
  const { random } = context;
  const node = context.cluster.node(context.node);
  await killHard(context, node.id);
  const path = pickSealedSegment(node.data, random);
  const original = path === undefined ? undefined : readFileSync(path);
  if (path !== undefined) {
    const variant = random.below(3);
    if (variant === 0) flipRandomBit(path, random);
    else if (variant === 1) truncateSync(path, random.below(statSync(path).size));
    else rmSync(path);
    context.stats.filesCorrupted++;
  }
  await sleep(context.durationMs);
  if (path === undefined) return node.start();
  const isRepaired = watchRepair(node.logPath, path);
  node.start();
  await node.ready(detectionTimeoutMs);
  // Recovery may restore the segment from the flush journal without noticing the damage.
  const isRestored = (): boolean => original !== undefined && beginsWith(path, original);
  await waitForRepair(path, () => isRestored() || isRepaired());
}

/** Corrupts the flush journal while the node is down, losing data that was durable only there. */
export async function corruptJournal(context: FaultContext): Promise<void> {
  const { random, stats } = context;
  const node = context.cluster.node(context.node);
  await killHard(context, node.id);
  const journal = join(node.data, 'journal');
  for (const name of listDirectory(journal)) {
    const path = join(journal, name);
    if (statSync(path).size === 0) continue;
    for (let times = 0; times < 20; times++) flipRandomBit(path, random);
    stats.filesCorrupted++;
  }
  node.start();
}

/** Replaces a node's disk: remove the voter, wipe its data, restart it and add it back. */
export async function replaceDisk(context: FaultContext): Promise<void> {
  const { client, random, stats } = context;
  const node = context.cluster.node(context.node);
  const isSudden = random.below(2) === 0;
  if (isSudden) await killHard(context, node.id);
  await removeVoter(client, node.id);
  if (!isSudden) await node.kill('SIGTERM');
  context.cluster.network.reset(node.id, 'nodes');
  rmSync(node.data, { recursive: true, force: true });
  stats.filesCorrupted++;
  await sleep(context.durationMs);
  node.start();
  await addVoter(client, node.id);
}

/** Undetected corruption fails the run, just as data loss does. */
export async function waitForRepair(path: string, isRepaired: () => boolean): Promise<void> {
  await until(
    () => Promise.resolve(isRepaired()),
    (isDone) => isDone,
    `the corruption in ${path} to be detected and repaired`,
    detectionTimeoutMs,
  );
}

/**
 * Returns a test of whether the node has repaired the damage, or has reported it and dropped the later
 * segments, to copy them again. Between those two the cluster can look healthy for seconds, and corruption injected then
 * could be truncated away without ever being reported. Damage that was discarded needs no report.
 */
function watchRepair(logPath: string, path: string): () => boolean {
  const newLines = tailLog(logPath);
  const isDiscarded = watchDiscard(path);
  const log = basename(dirname(path));
  const next = segmentsIn(dirname(path)).find((other) => other > path) ?? path;
  const createdMs = () => statSync(next, { throwIfNoEntry: false })?.birthtimeMs;
  const createdBeforeMs = createdMs();
  return () => {
    const lines = newLines();
    if (lines.some((line) => isEventOf(line, 'batches-repaired', log))) return true;
    const isReported = lines.some((line) => reportsDamage(line, log));
    return isReported ? createdMs() !== createdBeforeMs : isDiscarded();
  };
}

/**
 * Returns a test of whether the node has let go of a segment in the ordinary way: compaction has
 * replaced the file, or the log now starts after it, or the replica has moved.
 */
function watchDiscard(path: string): () => boolean {
  const inode = () => statSync(path, { throwIfNoEntry: false })?.ino;
  const firstSegment = () => segmentsIn(dirname(path))[0];
  const [inodeBefore, firstBefore] = [inode(), firstSegment()];
  return () => {
    const first = firstSegment();
    const hasStartMoved = first !== firstBefore && (first === undefined || first > path);
    return hasStartMoved || (inodeBefore !== undefined && inode() !== inodeBefore);
  };
}

/** The scrubber names a log by its topic ID and partition, and recovery by its folder. */
function reportsDamage(line: string, log: string): boolean {
  if (line.includes('"verdict":"damaged"')) return line.includes(`"log":"${log}"`);
  return isEventOf(line, 'log-damaged', log);
}

export function isEventOf(line: string, event: string, log: string): boolean {
  const partition = log.replace(/-(\d+)$/, '","partition":$1,');
  return line.includes(`"event":"${event}"`) && line.includes(partition);
}

/** Returns a function that reads the lines logged since this call. */
export function tailLog(logPath: string): () => string[] {
  const { length } = readFileSync(logPath, 'utf8');
  return () => readFileSync(logPath, 'utf8').slice(length).split('\n');
}

/** The segments of each log, oldest first. */
function listSegments(data: string): string[][] {
  const logs = join(data, 'logs');
  return listDirectory(logs).map((log) => segmentsIn(join(logs, log)));
}

export function segmentsIn(folder: string): string[] {
  return listDirectory(folder)
    .filter((name) => /^\d{20}\.log$/.test(name))
    .map((name) => join(folder, name));
}

/** A text that changes whenever a segment of the log is added, removed or resized. */
function describeSegments(folder: string): string {
  return segmentsIn(folder)
    .map((path) => `${path} ${statSync(path, { throwIfNoEntry: false })?.size}`)
    .join();
}

function beginsWith(path: string, original: Buffer): boolean {
  return existsSync(path) && original.equals(readFileSync(path).subarray(0, original.length));
}

/** Skips empty segments: on the lossy disk, unflushed data has not reached the real file. */
function pickSealedSegment(data: string, random: SeededRandom): string | undefined {
  const sealed = listSegments(data)
    .flatMap((segments) => segments.slice(0, -sparedSegments))
    .filter((path) => (statSync(path, { throwIfNoEntry: false })?.size ?? 0) > 0);
  return sealed.length === 0 ? undefined : oneOf(random, sealed);
}

export function flipRandomBit(
  path: string,
  random: SeededRandom,
  at = random.below(statSync(path).size),
): void {
  const file = openSync(path, 'r+');
  const byte = Buffer.alloc(1);
  readSync(file, byte, 0, 1, at);
  writeSync(file, Buffer.of((byte[0] ?? 0) ^ (1 << random.below(8))), 0, 1, at);
  fsyncSync(file);
  closeSync(file);
}

function listDirectory(directory: string): string[] {
  try {
    return readdirSync(directory).sort();
  } catch {
    return [];
  }
}
