/** Says what the lab's consumer is waiting for. */
import { faultOf } from '../../../../console/web/core/network-layout.ts';
import type {
  NetworkScene,
  PartitionScene,
  ReplicaScene,
} from '../../../../console/web/core/replay.ts';
import { type ReadSettings, readsFromLeader } from '../../messages.ts';

/** `read` is the number of records that it has read. */
export function describeConsumer(
  scene: PartitionScene,
  network: NetworkScene,
  settings: ReadSettings,
  read: number,
): string {
  const reason = findReason(scene, network, settings, read);
  return reason === undefined
    ? 'A record is on its way to the consumer.'
    : `The consumer waits: ${reason}.`;
}

function findReason(
  scene: PartitionScene,
  { links }: NetworkScene,
  settings: ReadSettings,
  read: number,
): string | undefined {
  const node = readsFromLeader(settings) ? scene.state.leader : settings.readFrom;
  if (node === null) return 'the partition has no leader';
  const replica = scene.replicas.find((each) => each.node === node);
  if (replica?.log === undefined) return `node ${node} has no copy of the log`;
  const { condition, log } = replica;
  if (!['running', 'slow disk'].includes(condition)) return `node ${node} is ${condition}`;
  const directions = [
    faultOf(links, { from: replica.node, to: 'consumer' }),
    faultOf(links, { from: 'consumer', to: replica.node }),
  ];
  if (directions.some((link) => link?.condition === 'cut'))
    return `its link to node ${node} is cut`;
  if (log.watermark > read) return undefined;
  const isLeader = node === scene.state.leader;
  if (log.logEnd > read)
    return isLeader
      ? `the next record is beyond the high watermark, ${explainWatermark(scene, read)}`
      : `node ${node} has the next record, but has not heard that the others have it too`;
  const leader = scene.replicas.find((each) => each.node === scene.state.leader);
  return (leader?.log?.logEnd ?? 0) > read
    ? `node ${node} has not copied the next record`
    : 'it has read every record';
}

function explainWatermark({ state, replicas }: PartitionScene, offset: number): string {
  if (state.isr.length < state.minInsyncReplicas)
    return 'which stands still while the ISR is below its minimum';
  const lacks = ({ node, log }: ReplicaScene) =>
    state.isr.includes(node) && (log?.storedEnd ?? 0) <= offset;
  const behind = replicas.find(lacks);
  return behind
    ? `because node ${behind.node} has not stored it`
    : 'until the leader hears from every follower';
}
