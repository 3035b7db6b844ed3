/** The sample traffic of `highwater dev`, with one-click failures that put it to the test. */
import { useState } from 'preact/hooks';
import type { SampleTrafficView } from '../../../proto/console/messages.ts';
import { post } from '../api.ts';
import { formatCount, formatDuration } from '../core/format.ts';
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
  const { nodes } = store.controls;
  const isIntact = nodes.every(({ condition }) => condition === 'running');
  const { follower, leader } = chooseTargets(sample.topic);
  const request = (command: string) =>
    post(`/api/sample/${command}`).then(() => store.loadControls());
  const button = (label: string, task: () => Promise<unknown>, kind?: string) => (
    <button type="button" class={kind} disabled={isBusy} onClick={() => run(task)}>
      {label}
    </button>
  );
  const actions = sample.isRunning ? (
    <>
      {isIntact && follower && button('Shrink the ISR', () => controlNode(follower, 'pause'))}
      {isIntact &&
        follower &&
        leader &&
        button('Kill the leader', () => controlNode(leader, 'kill'), 'danger')}
      {!isIntact && button('Recover all nodes', recoverNodes, 'primary')}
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
        <dl class="tiles">
          <Tile
            name="Acknowledged"
            value={formatCount(sample.acknowledged)}
            note={`with acks=${sample.acks}`}
          />
          <Tile
            name="Lost"
            value={formatCount(sample.lost)}
            note="acknowledged, but not in the log"
            tone={sample.lost > 0 ? 'bad' : 'plain'}
          />
          <Tile
            name="Longest gap"
            value={formatDuration(sample.longestGapMs)}
            note="between a partition's acks"
          />
          <Tile
            name="Failed"
            value={formatCount(sample.failed)}
            note="sends that returned an error"
            tone={sample.failed > 0 ? 'warn' : 'plain'}
          />
        </dl>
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

/** Prefers a follower that leads nothing, so that pausing it causes no election in the topic. */
function chooseTargets(topic: string) {
  const rows = store.cluster.ordered
    .filter((view) => view.topic.name === topic)
    .map(({ row }) => row);
  const leaders = rows.map(({ leader }) => leader);
  const followers = rows[0]?.isr.filter((node) => node !== leaders[0]) ?? [];
  return {
    leader: leaders[0],
    follower: followers.find((node) => !leaders.includes(node)) ?? followers[0],
  };
}

/** The first action offered for a faulty node is the one that undoes its fault. */
function recoverNodes(): Promise<unknown> {
  return Promise.all(
    store.controls.nodes.flatMap(({ id, condition, actions: [undo] }) =>
      condition === 'running' || undo === undefined ? [] : [controlNode(id, undo)],
    ),
  );
}
