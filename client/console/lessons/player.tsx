/** The controls of a replay: step, play in slow motion, or scrub along the leadership history. */
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { NarrationStyle } from '../../../proto/console/lessons.ts';
import { LeadershipStrip } from '../components/leadership-strip.tsx';
import { spanStyle } from '../components/replica-bars.tsx';
import { formatCount } from '../core/format.ts';
import { nameOf, type PartitionScene, playbackRate, type Replay } from '../core/replay.ts';

export interface Position {
  readonly replay: Replay;
  readonly atMs: number;
  /** Moves to this time and pauses. */
  readonly seek: (atMs: number) => void;
}

/** Signs, so that meaning does not depend on colour alone. */
export const stepSigns: Readonly<Record<NarrationStyle, string>> = {
  chapter: '■',
  step: '•',
  explanation: '?',
  observation: '→',
  fault: '✕',
  repair: '+',
  event: '·',
  loss: '▼',
  election: '★',
};

/** The steps whose signs are drawn above the timeline. */
const markedStyles: readonly NarrationStyle[] = ['fault', 'repair', 'election'];

/** Keeps the position in a replay. Until the user moves it, it stays at `initial`. */
export function usePlayback(replay: Replay, initial: 'start' | 'end') {
  const [chosenMs, setChosenMs] = useState<number>();
  const [isPlaying, setPlaying] = useState(false);
  const atMs = chosenMs ?? (initial === 'start' ? replay.startMs : replay.endMs);
  // A layout effect is cleaned up before the next frame, which would otherwise undo a seek.
  useLayoutEffect(() => {
    if (!isPlaying) return undefined;
    let [positionMs, lastFrameMs] = [atMs, performance.now()];
    let frame = requestAnimationFrame(function advance() {
      const [step, nowMs] = [replay.stepAt(positionMs), performance.now()];
      // Stopping at the next step makes sure that none is skipped.
      const limitMs = replay.steps[step + 1]?.atMs ?? replay.endMs;
      positionMs = Math.min(
        limitMs,
        positionMs + (nowMs - lastFrameMs) * playbackRate(replay, step),
      );
      lastFrameMs = nowMs;
      setChosenMs(positionMs);
      if (positionMs >= replay.endMs) setPlaying(false);
      else frame = requestAnimationFrame(advance);
    });
    return () => cancelAnimationFrame(frame);
  }, [isPlaying, replay]);
  const seek = (toMs: number): void => {
    setPlaying(false);
    setChosenMs(toMs);
  };
  const toggle = (): void => {
    setChosenMs(atMs >= replay.endMs ? replay.startMs : atMs);
    setPlaying(!isPlaying);
  };
  return { replay, atMs, isPlaying, seek, toggle };
}

interface PlayerProps {
  readonly playback: ReturnType<typeof usePlayback>;
  /** The partition whose leadership history is drawn along the slider. */
  readonly scene: PartitionScene | undefined;
}

export function Player({ playback, scene }: PlayerProps) {
  const { replay, atMs, isPlaying, seek, toggle } = playback;
  const { steps, startMs, endMs } = replay;
  const index = replay.stepAt(atMs);
  const previousMs = steps.findLast((step) => step.atMs < atMs)?.atMs;
  const nextMs = steps[index + 1]?.atMs ?? (atMs < endMs ? endMs : undefined);
  const faultMs =
    steps.find((step) => step.style === 'fault' && step.atMs > atMs)?.atMs ??
    steps.find(({ style }) => style === 'fault')?.atMs;
  useArrowKeys({ ArrowLeft: previousMs, ArrowRight: nextMs }, seek);
  const slowdown = Math.round(1 / playbackRate(replay, index));
  const button = (label: string, toMs: number | undefined) => (
    <button type="button" disabled={toMs === undefined} onClick={() => seek(toMs ?? atMs)}>
      {label}
    </button>
  );
  return (
    <section class="panel player" aria-label="Replay controls">
      <div class="bar">
        <button type="button" class="primary player-toggle" onClick={toggle}>
          {isPlaying ? 'Pause' : atMs >= endMs ? 'Replay' : 'Play'}
        </button>
        {button('Previous step', previousMs)}
        {button('Next step', nextMs)}
        {faultMs !== undefined && button('Go to fault', faultMs)}
        <span class="actions muted">
          {isPlaying && slowdown > 1 && (
            <span>
              {slowdown > 1_000 ? 'paused for reading' : `${formatCount(slowdown)}× slower`}
            </span>
          )}
          <span>
            Step {index + 1} of {steps.length}
          </span>
          <b class="player-time">{formatElapsed(atMs)}</b>
        </span>
      </div>
      <div class="scrubber" title={scene && `Leader and ISR history of ${scene.name}`}>
        <div class="scrubber-signs" aria-hidden="true">
          {steps
            .filter(({ style }) => markedStyles.includes(style))
            .map((step) => (
              <span
                key={step.atMs}
                class={`sign-${step.style}`}
                style={{ left: leftOf(replay, step.atMs) }}
              >
                {stepSigns[step.style]}
              </span>
            ))}
        </div>
        {scene && <History replay={replay} scene={scene} />}
        <input
          type="range"
          aria-label="Position in the replay"
          aria-valuetext={formatElapsed(atMs)}
          min={startMs}
          max={endMs}
          step="any"
          value={atMs}
          onInput={(event) => seek(event.currentTarget.valueAsNumber)}
        />
      </div>
      <TimelineLegend />
    </section>
  );
}

function TimelineLegend() {
  const bands = { leads: 'leader', 'in-sync': 'in the ISR', out: 'out of the ISR' };
  return (
    <p class="legend">
      {Object.entries(bands).map(([kind, label]) => (
        <span key={kind} class="key">
          <i class={`band-${kind}`} />
          {label}
        </span>
      ))}
      {markedStyles.map((style) => (
        <span key={style} class="key">
          <b class={`sign-${style}`}>{stepSigns[style]}</b>
          {style}
        </span>
      ))}
    </p>
  );
}

function History({ replay, scene }: { readonly replay: Replay; readonly scene: PartitionScene }) {
  const periods = replay
    .all('partition')
    .filter((state) => nameOf(state) === scene.name)
    .map(({ atMs, leader, isr }) => ({ fromMs: atMs, leader, isr }));
  const replicas = scene.replicas.map(({ node }) => node);
  return (
    <LeadershipStrip
      replicas={replicas}
      periods={periods}
      fromMs={replay.startMs}
      toMs={replay.endMs}
    />
  );
}

/** Steps with the arrow keys, wherever the focus is, except in a list of choices. */
function useArrowKeys(
  targets: Readonly<Record<string, number | undefined>>,
  seek: Position['seek'],
): void {
  const latest = useRef(targets);
  latest.current = targets;
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      const isModified = event.altKey || event.ctrlKey || event.metaKey;
      const toMs = latest.current[event.key];
      if (toMs === undefined || isModified || event.target instanceof HTMLSelectElement) return;
      event.preventDefault();
      seek(toMs);
    };
    addEventListener('keydown', onKey);
    return () => removeEventListener('keydown', onKey);
  }, []);
}

function leftOf({ startMs, endMs }: Replay, atMs: number): string {
  return spanStyle((atMs - startMs) / (endMs - startMs), 0).left;
}

export function formatElapsed(ms: number): string {
  return `${(ms / 1_000).toFixed(3)} s`;
}
