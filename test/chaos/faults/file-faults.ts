/**
 * Damages any file of a stopped node, including its real LMDB files, while a log of a second node
 * rots. Only the first can be rolled back, so every record and the quorum keep a current copy.
 */
import { cpSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../../broker/testing/cluster-view.ts';
import type { ProcessNode } from '../../../broker/testing/process-node.ts';
import { oneOf } from '../../fuzz/random.ts';
import { damageRandomFile, findRefusal } from '../../support/file-damage.ts';
import { corruptLiveSegment, replaceDisk } from './corruption-faults.ts';
import {
  type FaultContext,
  othersThan,
  reach,
  recoveryTimeoutMs,
  waitUntilHealthy,
} from './fault.ts';
import { killHard } from './process-faults.ts';

export async function damageFiles(context: FaultContext): Promise<void> {
  const { cluster, client, random, stats } = context;
  const node = cluster.node(context.node);
  const stop = () => (random.below(2) === 0 ? killHard(context, node.id) : node.kill('SIGTERM'));
  const older = `${node.data}.older`;
  await stop();
  cpSync(node.data, older, { recursive: true });
  node.start();
  await node.ready(recoveryTimeoutMs);
  await waitUntilHealthy(client);
  await sleep(context.durationMs);

  await stop();
  const damage = damageRandomFile({ data: node.data, olderCopies: [older], random });
  rmSync(older, { recursive: true });
  stats.filesCorrupted++;
  const other = {
    ...context,
    node: oneOf(random, othersThan(cluster, node.id)),
    random: random.fork('other'),
  };
  const hasSecondVictim = random.below(2) === 0;
  const [outcome] = await Promise.all([
    recover(context, damage.file),
    hasSecondVictim ? corruptLiveSegment(other) : undefined,
  ]);
  const place = damage.kind === 'old-directory' ? '' : ` in ${damage.file.split('/')[0]}`;
  reach(stats, `${damage.kind}${place} (${outcome})`);
  if (hasSecondVictim) reach(stats, 'damage on two nodes');
}

/** Starts the damaged node, and replaces its disk if it refuses, as the guide says. */
async function recover(context: FaultContext, file: string): Promise<'started' | 'refused'> {
  const node = context.cluster.node(context.node);
  const logBytes = totalBytes(join(node.data, 'logs'));
  node.start();
  try {
    await node.ready(recoveryTimeoutMs);
  } catch (caught) {
    if (node.isRunning || findRefusal(node.crashes.at(-1) ?? '', node.data, file) === undefined)
      throw caught;
    node.crashes.pop();
    await replaceDisk(context);
    return 'refused';
  }
  if (file.startsWith('logs/')) await waitForScrub(node, logBytes);
  return 'started';
}

/** Damage that is still undetected would add to that of the next fault. The logs grow meanwhile. */
async function waitForScrub(node: ProcessNode, logBytes: number): Promise<void> {
  await until(
    () => node.metric('highwater_scrubbed_bytes_total'),
    (bytes = 0) => bytes >= 2 * logBytes,
    `node ${node.id} to scrub its logs`,
    recoveryTimeoutMs,
  );
}

function totalBytes(folder: string): number {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, entry) => sum + statSync(join(entry.parentPath, entry.name)).size, 0);
}
