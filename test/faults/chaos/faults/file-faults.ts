/**
 * Damages any file of a stopped node, including its real LMDB files, while a log of a second node
 * rots. Only the first can be rolled back, so every record keeps a current copy.
 *
 * Nor can the metadata fork: any two majorities of the four voters share a second voter.
 */
import { cpSync, readdirSync, rmSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../../../tools/testing/cluster-view.ts';
import type { ProcessNode } from '../../../../tools/testing/process-node.ts';
import { damageKinds, damageRandomFile, findRefusal } from '../../../support/file-damage.ts';
import { oneOf } from '../../fuzz/random.ts';
import { operator } from '../logins.ts';
import { corruptLiveSegment, isEventOf, replaceDisk, tailLog } from './corruption-faults.ts';
import {
  type FaultContext,
  leastReached,
  othersThan,
  reach,
  recoveryTimeoutMs,
  waitUntilHealthy,
} from './fault.ts';
import { killHard } from './process-faults.ts';

const store = 'meta/data.mdb';
export const fileVariants = [...damageKinds, `damage to ${store}`];

export async function damageFiles(context: FaultContext): Promise<void> {
  const { cluster, client, random, stats } = context;
  const node = cluster.node(context.node);
  const stop = () => (random.below(2) === 0 ? killHard(context, node.id) : node.kill('SIGTERM'));
  const older = `${node.data}.older`;
  // A voter is not ready until it has recovered from any earlier damage.
  await Promise.all(cluster.nodes.map((each) => each.ready(recoveryTimeoutMs)));
  await stop();
  cpSync(node.data, older, { recursive: true });
  node.start();
  await node.ready(recoveryTimeoutMs);
  await waitUntilHealthy(client);
  await sleep(context.durationMs);

  await stop();
  const wanted = leastReached(context, fileVariants);
  const kind = damageKinds.find((each) => each === wanted);
  const damage = damageRandomFile(
    { data: node.data, olderCopies: [older], random },
    kind === undefined ? { prefix: store } : { kinds: [kind] },
  );
  rmSync(older, { recursive: true });
  stats.filesCorrupted++;
  context.log(`  ${damage.kind} ${damage.file} ${damage.details}`);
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
  reach(stats, damage.kind);
  if (damage.file === store && damage.kind !== 'old-directory') reach(stats, `damage to ${store}`);
  if (outcome === 'refused') reach(stats, 'refusal to start');
  if (hasSecondVictim) reach(stats, 'damage on two nodes');
}

/** Starts the damaged node, and replaces its disk if it refuses, as the guide says. */
async function recover(context: FaultContext, file: string): Promise<'started' | 'refused'> {
  const node = context.cluster.node(context.node);
  const logBytes = totalBytes(join(node.data, 'logs'));
  const newLines = tailLog(node.logPath);
  const hasRepaired = () =>
    newLines().some((line) => isEventOf(line, 'batches-repaired', basename(dirname(file))));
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
  // Damage that is still undetected would add to that of the next fault.
  if (file.startsWith('logs/') && file.endsWith('.log'))
    await until(
      async () => hasRepaired() || (await hasScrubbed(node, logBytes)),
      Boolean,
      `node ${node.id} to repair ${file} or scrub its logs`,
      recoveryTimeoutMs,
    );
  return 'started';
}

/** The logs grow meanwhile, so only twice their size shows that the scrubber has made a whole pass. */
async function hasScrubbed({ http }: ProcessNode, logBytes: number): Promise<boolean> {
  const login = btoa(`${operator.user}:${operator.password}`);
  const response = await fetch(`http://${http}/metrics`, {
    headers: { authorization: `Basic ${login}` },
  });
  const metrics = await response.text();
  if (!response.ok) throw new Error(`cannot read the metrics: ${metrics}`);
  return Number(/^highwater_scrubbed_bytes_total (.+)$/m.exec(metrics)?.[1]) >= 2 * logBytes;
}

function totalBytes(folder: string): number {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, entry) => sum + statSync(join(entry.parentPath, entry.name)).size, 0);
}
