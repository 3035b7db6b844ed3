/** One run of a lesson. It follows the run while that is live, and then becomes its replay. */
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Panel } from '../components/layout.tsx';
import { epochRanges, nameOf, type PartitionScene, type Replay } from '../core/replay.ts';
import { PartitionPicture, PictureLegend } from './partition-picture.tsx';
import { formatElapsed, Player, type Position, stepSigns, usePlayback } from './player.tsx';
import {
  Charts,
  Checks,
  FailoverPhases,
  Figures,
  failoverMs,
  Survivors,
  VerdictBanner,
} from './results.tsx';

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
        <Pictures scenes={scenes} />
        <Story position={playback} isLive={verdict === undefined} />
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

function Pictures({ scenes }: { readonly scenes: readonly PartitionScene[] }) {
  const [isWhole, setWhole] = useState(false);
  const logs = scenes.flatMap(({ replicas }) => replicas.flatMap(({ log }) => log ?? []));
  const epochs = [...new Set(logs.flatMap(epochRanges).map(({ epoch }) => epoch))].sort(
    (a, b) => a - b,
  );
  const toggle = (
    <label class="check">
      <input type="checkbox" checked={isWhole} onClick={() => setWhole(!isWhole)} /> Whole log
    </label>
  );
  return (
    <Panel title="Replicas" actions={toggle}>
      <div class="pictures" data-compact={scenes.length > 1}>
        {scenes.map((scene) => (
          <PartitionPicture
            key={scene.name}
            scene={scene}
            isWhole={isWhole}
            isCompact={scenes.length > 1}
          />
        ))}
      </div>
      <PictureLegend epochs={epochs} />
    </Panel>
  );
}

/** The narration. It scrolls to keep the current step in view, and each step moves the replay. */
function Story({
  position: { replay, atMs, seek },
  isLive,
}: {
  readonly position: Position;
  readonly isLive: boolean;
}) {
  const list = useRef<HTMLOListElement>(null);
  const current = replay.stepAt(atMs);
  useLayoutEffect(() => {
    const item = list.current?.children[current];
    if (item instanceof HTMLElement)
      list.current?.scrollTo({
        top: item.offsetTop + (item.offsetHeight - list.current.clientHeight) / 2,
      });
  }, [current, isLive]);
  return (
    <Panel title={isLive ? 'What is happening' : 'What happened'}>
      <ol class="story" ref={list} aria-live={isLive ? 'polite' : undefined}>
        {replay.steps.map(({ atMs: stepMs, style, subject, text }, index) => (
          <li key={stepMs} class={`story-${style}`} data-ahead={index > current}>
            <button
              type="button"
              disabled={isLive}
              aria-current={index === current ? 'step' : undefined}
              onClick={() => seek(stepMs)}
            >
              <time class="event-time">{formatElapsed(stepMs)}</time>
              <span class={`event-sign sign-${style}`} aria-hidden="true">
                {stepSigns[style]}
              </span>
              <span class="story-text">
                {subject && <small class="muted">{subject} </small>}
                {text}
              </span>
            </button>
          </li>
        ))}
      </ol>
    </Panel>
  );
}
