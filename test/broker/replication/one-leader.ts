/** One leader on a log of its own, to which tests speak as followers do. */

import type { PartitionSettings } from '../../../broker/replication/core/metadata.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import type { LogLimits } from '../../../broker/storage/log-config.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { checkProducedBatch } from '../../../proto/records/produce-check.ts';
import type { LinkEndpoint } from '../../../proto/runtime/link.ts';
import { noPeers } from '../../support/no-peers.ts';
import { batch } from '../storage/batches.ts';
import { metadata, nodes } from './core/builders.ts';
import { loneReplica } from './lone-replica.ts';

/** Node 1 leads; 3 is in sync; 2 copies, and may not join. One record is in the log. */
export async function leaderOfOne(
  settings: Partial<PartitionSettings> = {},
  endpoint: LinkEndpoint = noPeers,
  limits: Partial<LogLimits> = {},
) {
  const { world, driver, proposals } = await loneReplica(1, endpoint, limits);
  const { clock } = world;
  const facts = metadata({ isr: nodes(1, 3) }, settings);
  const replicas = facts.replicas.map((one) => ({ ...one, isEligible: one.nodeId !== 2 }));
  driver.step({ kind: 'metadata', metadata: { ...facts, replicas } });
  openFollowers(driver);
  /** One more batch, of records with so many bytes, in a message with so many more. */
  const produce = async (count = 1, payload = 10, beside = 0, timestamp = 1): Promise<void> => {
    const made = batch({ baseOffset: 0, count, payload, timestamp });
    const message = Buffer.alloc(made.length + beside);
    const bytes = message.subarray(0, made.copy(message));
    const span = { at: 0, end: bytes.length };
    const header = checkProducedBatch(bytes, span, {
      maxBatchBytes: 2 ** 22,
      nowMs: clock.wall(),
    });
    if (header.kind === 'error') throw new Error(header.reason);
    const options = { acks: 'leader', deadlineMs: 60_000, expectedOffset: undefined } as const;
    driver.produce(bytes, header, options, () => {});
    await world.settle();
  };
  /** Node 3 has stored everything: it can be read. */
  const commit = async (): Promise<void> => {
    report(driver, 3, driver.log.endOffset);
    await world.settle();
  };
  await produce();
  return { world, driver, proposals, produce, commit };
}

/** Nodes 2 and 3 open their first streams, with empty logs. */
export function openFollowers(driver: PartitionDriver): void {
  for (const id of [2, 3])
    driver.step({
      ...{ kind: 'follower-opened', follower: nodeId(id), brokerEpoch: brokerEpoch(id), stream: 1 },
      ...{ leaderEpoch: leaderEpoch(1), lastEpoch: undefined, logEnd: offset(0) },
    });
}

/** A follower says on its first stream that it has stored all below an offset. */
export function report(
  driver: PartitionDriver,
  follower: number,
  end: number,
  logStart?: number,
): void {
  driver.step({
    kind: 'follower-reported',
    ...{ follower: nodeId(follower), brokerEpoch: brokerEpoch(follower) },
    ...{ stream: 1, leaderEpoch: leaderEpoch(1), logEnd: offset(end), storedEnd: offset(end) },
    logStart: logStart === undefined ? undefined : offset(logStart),
  });
}
