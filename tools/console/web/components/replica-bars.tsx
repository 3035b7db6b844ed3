/** Turns a running cluster's partitions into the pictures that the lessons and the lab draw. */
import type { PartitionView } from '../core/cluster-state.ts';
import { formatCount, plural } from '../core/format.ts';
import { chooseScale, type OffsetScale } from '../core/offset-scale.ts';
import {
  partitionProgress,
  recordsBehind,
  replicaRole,
  roleLabels,
} from '../core/partition-health.ts';
import type { PartitionScene, ReplicaScene } from '../core/replay.ts';
import { store } from '../store.ts';
import { LogLane } from './partition-picture.tsx';

/** Chooses the scale for a partition, and remembers it so that it changes smoothly. */
export function nextScale(view: PartitionView): OffsetScale {
  const scale = chooseScale(view, store.history.scales.get(view.key));
  store.history.scales.set(view.key, scale.to - scale.from);
  return scale;
}

export function liveScene(view: PartitionView): PartitionScene {
  return {
    name: view.key,
    caption: '',
    state: view.row,
    replicas: view.row.replicas.map((node) => liveReplica(view, node)),
    acknowledged: undefined,
    lost: [],
    election: undefined,
    maxLogEnd: 0,
  };
}

/** Nodes do not report where their epochs begin, so a live log has a single colour. */
function liveReplica({ replicas }: PartitionView, node: number): ReplicaScene {
  const injected = store.controls.nodes.find(({ id }) => id === node)?.condition ?? 'running';
  const log = replicas.get(node);
  return {
    node,
    condition: injected === 'running' && !isReporting(node) ? 'not reporting' : injected,
    log: log && {
      ...log,
      leadingEpoch: log.leadingEpoch < 0 ? null : log.leadingEpoch,
      epochs: [],
    },
    truncation: undefined,
  };
}

/** The tail of each replica's log, small enough for a row of a table. */
export function ReplicaBars({ view }: { readonly view: PartitionView }) {
  const [scene, scale] = [liveScene(view), nextScale(view)];
  return (
    <div class="small-logs" role="img" aria-label={ariaLabel(view)}>
      {scene.replicas.map((replica) => (
        <LogLane key={replica.node} {...{ scene, scale, replica }} />
      ))}
    </div>
  );
}

/** Whether the node has reported its offsets recently. */
export function isReporting(node: number): boolean {
  return (store.cluster.nodes.find(({ id }) => id === node)?.statsAgeMs ?? Infinity) < 1_500;
}

export function roleLabel(view: PartitionView, node: number): string {
  return `${store.isHealthKnown ? '' : 'was '}${roleLabels[replicaRole(view, node)]}`;
}

function ariaLabel(view: PartitionView): string {
  const progress = partitionProgress(view);
  if (progress === undefined) return 'no offsets reported yet';
  const { logEnd, watermark } = progress;
  const replicas = view.row.replicas.map((node) => {
    const behind = recordsBehind(view, node);
    return `node ${node} ${roleLabel(view, node)}${behind > 0 ? `, ${plural(behind, 'record')} behind` : ''}`;
  });
  return [
    `log end offset ${formatCount(logEnd)}, high watermark ${formatCount(watermark)}`,
    ...replicas,
  ].join('; ');
}
