/** One card per node, with its state, its load and any fault injection buttons. */
import type { NodeAction, NodeRow } from '../../messages.ts';
import { post } from '../api.ts';
import { formatBytes, formatDuration, plural } from '../core/format.ts';
import { useTask } from '../requests.ts';
import { href } from '../route.ts';
import { store } from '../store.ts';
import { Pill, Problem, type Tone } from './layout.tsx';
import { isReporting } from './replica-bars.tsx';

/** Only the sample traffic's panel offers `kill-in-flight`. */
const actionLabels: Readonly<
  Record<Exclude<NodeAction, 'kill-in-flight'>, readonly [label: string, title: string]>
> = {
  kill: ['Kill', 'Terminate the node immediately, as in a crash'],
  freeze: ['Freeze', 'Suspend the node, as in a long garbage collection pause'],
  resume: ['Resume', 'Unfreeze the node'],
  lag: ['Lag', 'Delay the records that the node receives as a follower'],
  isolate: ['Isolate', 'Disconnect the node from the other nodes'],
  slow: ['Slow', "Throttle the node's network traffic"],
  heal: ['Heal', "Restore the node's network"],
  restart: ['Restart', 'Start the node again with its existing data'],
};

export async function controlNode(id: number, action: NodeAction): Promise<void> {
  await post(`/api/controls/${id}/${action}`);
  await store.loadControls();
}

export function NodeCards() {
  return (
    <ul class="cards" aria-label="Nodes">
      {store.cluster.nodes.map((node) => (
        <NodeCard key={node.id} node={node} />
      ))}
    </ul>
  );
}

function NodeCard({ node }: { readonly node: NodeRow }) {
  const { id, stats } = node;
  const { isBusy, error, run } = useTask();
  const actions = store.controls.nodes.find((other) => other.id === id)?.actions ?? [];
  return (
    <li class="card" data-node={id}>
      <div class="card-head">
        <h3>
          <a href={href('brokers', id)}>Node {id}</a>
        </h3>
        <NodePill node={node} />
      </div>
      <p class="card-line">{formatRoles(node)}</p>
      <p class="card-line muted">
        leads {node.leaders} of {plural(node.replicas, 'replica')}
        {stats &&
          isReporting(id) &&
          ` · ${formatBytes(stats.residentBytes)} · loop ${formatDuration(stats.loopDelayUs / 1_000)}`}
      </p>
      <div class="buttons">
        {actions
          .filter((action) => action !== 'kill-in-flight')
          .map((action) => {
            const [label, title] = actionLabels[action];
            return (
              <button
                key={action}
                type="button"
                title={title}
                aria-label={`${label} node ${id}`}
                data-action={action}
                disabled={isBusy}
                onClick={() => run(() => controlNode(id, action))}
              >
                {label}
              </button>
            );
          })}
      </div>
      <Problem text={error} />
    </li>
  );
}

export function NodePill({ node }: { readonly node: NodeRow }) {
  const [label, tone] = nodeStatus(node);
  return <Pill tone={tone}>{label}</Pill>;
}

/** An injected fault takes priority over the state in the metadata and the node's own reports. */
function nodeStatus(node: NodeRow): readonly [label: string, tone: Tone] {
  const condition = store.controls.nodes.find(({ id }) => id === node.id)?.condition ?? 'running';
  if (condition !== 'running')
    return [condition, ['lagging', 'slowed', 'starting'].includes(condition) ? 'warn' : 'bad'];
  if (node.state === 'fenced') return ['fenced', 'bad'];
  if (node.statsAgeMs !== null && node.statsAgeMs > 1_500)
    return [`silent for ${formatDuration(node.statsAgeMs)}`, 'warn'];
  if (!store.isHealthKnown) return ['unknown', 'warn'];
  if (node.statsAgeMs === null) return ['no data yet', 'plain'];
  if (node.state === 'stopping') return ['stopping', 'warn'];
  if (node.degradation?.isOnProbation) return ['on probation', 'warn'];
  if (node.degradation) return [`degraded: ${node.degradation.cause.replace('-', ' ')}`, 'bad'];
  if (node.intent === 'drain') return [node.leaders === 0 ? 'drained' : 'draining', 'warn'];
  if (node.stats?.isReady === false) return ['not ready', 'warn'];
  return [node.state === 'controller' ? 'running' : 'active', 'good'];
}

/** A voter that is down is neither active nor standing by, whatever the metadata says. */
export function formatRoles({ id, voter, state, rack }: NodeRow): string {
  const labels = { active: 'active controller', voter: 'standby controller', learner: 'learner' };
  const condition = store.controls.nodes.find((node) => node.id === id)?.condition ?? 'running';
  const isDown = state === 'fenced' || ['killed', 'frozen', 'starting'].includes(condition);
  const controller = voter && (store.isHealthKnown && !isDown ? labels[voter] : 'controller');
  return [state !== 'controller' && 'broker', controller, rack && `rack ${rack}`]
    .filter(Boolean)
    .join(', ');
}
