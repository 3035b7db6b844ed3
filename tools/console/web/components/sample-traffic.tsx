/** The sample traffic of `highwater dev`, with one-click failures that put it to the test. */
import { useState } from 'preact/hooks';
import type { NodeAction, SampleTrafficView } from '../../messages.ts';
import { post } from '../api.ts';
import { explainFault, formatStall } from '../core/fault-story.ts';
import { formatCount } from '../core/format.ts';
import { useTask } from '../requests.ts';
import { store } from '../store.ts';
import { Choice } from './forms.tsx';
import { Panel, Problem, Tile } from './layout.tsx';
import { controlNode } from './node-cards.tsx';

const levels = ['all', 'semi-sync', 'leader', 'none'].map(
  (acks) => [acks, `acks=${acks}`] as const,
);

export function SampleTraffic({ sample }: { readonly sample: SampleTrafficView }) {
  const [acks, setAcks] = useState(sample.acks);
  const { isBusy, error, run } = useTask();
  const isIntact = store.controls.nodes.every(({ condition }) => condition === 'running');
  const { follower, leader } = chooseTargets(sample.topic);
  const request = (command: string) =>
    post(`/api/sample/${command}`).then(() => store.loadControls());
  const button = (label: string, task: (() => Promise<unknown>) | undefined, kind?: string) => (
    <button
      key={label}
      type="button"
      class={kind}
      disabled={isBusy || task === undefined}
      onClick={() => task && run(task)}
    >
      {label}
    </button>
  );
  const fault = (node: number | undefined, action: NodeAction) =>
    node === undefined ? undefined : () => controlNode(node, action);
  const actions = sample.isRunning ? (
    <>
      {isIntact
        ? [
            button('Shrink the ISR', fault(follower, 'lag')),
            button('Kill the leader', fault(leader, 'kill'), 'danger'),
            button('Kill with records in flight', fault(leader, 'kill-in-flight'), 'danger'),
          ]
        : button('Recover all nodes', recoverNodes, 'primary')}
      {button('Stop traffic', () => request('stop'))}
    </>
  ) : (
    <>
      <label>
        <span class="hidden">Acknowledgement level</span>
        <Choice name="acks" options={levels} initial={acks} onChange={setAcks} />
      </label>
      {button('Start sample traffic', () => request(acks), 'primary')}
    </>
  );
  return (
    <Panel title="Sample traffic" actions={actions}>
      {sample.isRunning || sample.acknowledged > 0 ? (
        <Results sample={sample} />
      ) : (
        <p class="muted">
          Write a stream of records to <code>{sample.topic}</code>, then break a node. Every record
          is read back, so you can see what each acks level survives.
        </p>
      )}
      <Problem text={error || sample.problem} />
    </Panel>
  );
}

function Results({ sample }: { readonly sample: SampleTrafficView }) {
  const { faults = [], nodes } = store.controls;
  const mark = faults.findLast(
    ({ timestampMs, effect }) => effect && timestampMs >= sample.sinceMs,
  );
  const isOver = mark?.action === 'lag' && nodes[mark.node - 1]?.condition !== 'lagging';
  return (
    <div class="sample-results">
      <dl class="tiles">
        <Tile
          name="Acknowledged"
          value={formatCount(sample.acknowledged)}
          note={`with acks=${sample.acks}`}
        />
        <Tile
          name="Lost"
          value={formatCount(sample.lost)}
          note="of those"
          tone={sample.lost > 0 ? 'bad' : 'plain'}
        />
        <Tile
          name="Failed"
          value={formatCount(sample.failed)}
          note="producer was told"
          tone={sample.failed > 0 ? 'warn' : 'plain'}
        />
        <Tile
          name="Stall"
          value={mark?.effect ? formatStall(mark.effect) : '–'}
          note="in the last fault"
        />
      </dl>
      <p class="fault-story" role="status">
        {mark?.effect && !isOver
          ? explainFault(mark, mark.effect, rowsOf(sample.topic))
          : 'Press a button to inject a fault. Every record is read back, to see whether it survived.'}
      </p>
    </div>
  );
}

function rowsOf(topic: string) {
  return store.cluster.ordered.filter((view) => view.topic.name === topic).map(({ row }) => row);
}

/** There are none until every replica is in sync, because a fault would then show something else. */
function chooseTargets(topic: string): { leader?: number; follower?: number } {
  const rows = rowsOf(topic);
  const leaders = rows.map(({ leader }) => leader);
  const followers = rows[0]?.isr.filter((node) => node !== leaders[0]) ?? [];
  const [leader] = leaders;
  const follower = followers.find((node) => !leaders.includes(node)) ?? followers[0];
  const isReady = leader && follower && rows.every(({ isUnderReplicated }) => !isUnderReplicated);
  return isReady ? { leader, follower } : {};
}

/** The first action offered for a faulty node is the one that undoes its fault. */
function recoverNodes(): Promise<unknown> {
  return Promise.all(
    store.controls.nodes.flatMap(({ id, condition, actions: [undo] }) =>
      condition === 'running' || undo === undefined ? [] : [controlNode(id, undo)],
    ),
  );
}
