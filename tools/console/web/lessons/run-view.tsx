/** One run of a lesson. It follows the run while that is live, and then becomes its replay. */
import { useState } from 'preact/hooks';
import { Panel } from '../components/layout.tsx';
import { PartitionPicture, PictureLegend } from '../components/partition-picture.tsx';
import {
  type NetworkScene,
  nameOf,
  type PartitionScene,
  type Replay,
  sceneScale,
} from '../core/replay.ts';
import { NetworkPicture } from './network-picture.tsx';
import { Player, usePlayback } from './player.tsx';
import {
  Charts,
  Checks,
  FailoverPhases,
  Figures,
  failoverMs,
  Survivors,
  VerdictBanner,
} from './results.tsx';
import { Story } from './story.tsx';

export function RunView({ replay }: { readonly replay: Replay }) {
  const [verdict] = replay.all('verdict');
  const [wasLive] = useState(verdict === undefined);
  const playback = usePlayback(replay, wasLive ? 'end' : 'start');
  const { atMs } = playback;
  if (replay.steps.length === 0)
    return verdict ? (
      <VerdictBanner replay={replay} />
    ) : (
      <p class="empty loading" role="status">
        Starting a cluster of its own for this lesson…
      </p>
    );
  const scenes = replay.sceneAt(atMs);
  const failovers = replay
    .all('failover')
    .filter((failover) => scenes.some(({ name }) => name === nameOf(failover)));
  return (
    <>
      <VerdictBanner replay={replay} />
      {verdict && <Player playback={playback} scene={scenes[0]} />}
      <div class="stage">
        <Pictures scenes={scenes} networks={replay.networksAt(atMs)} />
        <Panel title={verdict ? 'What happened' : 'What is happening'}>
          <Story
            steps={replay.steps}
            current={replay.stepAt(atMs)}
            onSelect={verdict && ((step) => playback.seek(step.atMs))}
          />
        </Panel>
      </div>
      {failovers.length > 0 && (
        <Panel title="Where the time went">
          <div class="stack">
            {failovers.map((failover) => (
              <FailoverPhases
                key={`${nameOf(failover)} ${failover.atMs}`}
                failover={failover}
                scaleMs={Math.max(...failovers.map(failoverMs))}
                position={playback}
              />
            ))}
          </div>
        </Panel>
      )}
      <Figures replay={replay} />
      <div class="results">
        <Charts replay={replay} atMs={atMs} />
      </div>
      {verdict && (
        <div class="results">
          <Checks verdict={verdict} />
          <Survivors replay={replay} />
        </div>
      )}
    </>
  );
}

function Pictures({
  scenes,
  networks,
}: {
  readonly scenes: readonly PartitionScene[];
  readonly networks: readonly NetworkScene[];
}) {
  const [isWhole, setWhole] = useState(false);
  const toggle = (
    <label class="check">
      <input type="checkbox" checked={isWhole} onClick={() => setWhole(!isWhole)} /> Whole log
    </label>
  );
  return (
    <Panel title="Replicas" actions={toggle}>
      {networks.map((network) => {
        const own = scenes.filter(({ state }) => state.cluster === network.members.cluster);
        // With several partitions, a node has no single role.
        const partition = own.length === 1 ? own[0] : undefined;
        return <NetworkPicture key={network.members.cluster} {...{ network, partition }} />;
      })}
      <div class="pictures" data-compact={scenes.length > 1}>
        {scenes.map((scene) => (
          <PartitionPicture
            key={scene.name}
            scene={scene}
            scale={sceneScale(scene, isWhole)}
            isCompact={scenes.length > 1}
          />
        ))}
      </div>
      <PictureLegend scenes={scenes} />
    </Panel>
  );
}
