/** The controls of a replay: step, play in slow motion, or scrub along the leadership history. */
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { NarrationStyle } from '../../lesson-messages.ts';
import type { Parent } from '../components/layout.tsx';
import { LeadershipStrip } from '../components/leadership-strip.tsx';
import { formatCount } from '../core/format.ts';
import { spanStyle } from '../core/offset-scale.ts';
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
  const goTo = (toMs: number | undefined) => (toMs === undefined ? undefined : () => seek(toMs));
  useKeys({ ArrowLeft: goTo(previousMs), ArrowRight: goTo(nextMs) });
  const slowdown = Math.round(1 / playbackRate(replay, index));
  const button = (label: string, toMs: number | undefined) => (
    <button type="button" disabled={toMs === undefined} onClick={goTo(toMs)}>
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
      <Scrubber {...{ replay, atMs, seek, scene, startMs, endMs }} />
      <TimelineLegend />
    </section>
  );
}

interface ScrubberProps extends Parent, Position, Pick<PlayerProps, 'scene'> {
  readonly startMs: number;
  readonly endMs: number;
}

/** A slider along the leadership history, with signs for the faults, repairs and elections. Its children are its axis. */
export function Scrubber({ replay, atMs, seek, scene, startMs, endMs, children }: ScrubberProps) {
  const marked = replay
    .all('narration')
    .filter((step) => markedStyles.includes(step.style) && step.atMs >= startMs);
  return (
    <div class="scrubber" title={scene && `The history of ${scene.name}`}>
      <div class="scrubber-signs" aria-hidden="true">
        {marked.map((step, index) => (
          <span
            key={index}
            class={`sign-${step.style}`}
            style={{ left: spanStyle((step.atMs - startMs) / (endMs - startMs), 0).left }}
          >
            {stepSigns[step.style]}
          </span>
        ))}
      </div>
      {scene && (
        <LeadershipStrip
          replicas={scene.replicas.map(({ node }) => node)}
          periods={replay
            .all('partition')
            .filter((state) => nameOf(state) === scene.name)
            .map(({ atMs, leader, isr }) => ({ fromMs: atMs, leader, isr }))}
          fromMs={startMs}
          toMs={endMs}
        >
          {children}
        </LeadershipStrip>
      )}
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

/** Handles keys wherever the focus is, except in a list of choices. Space is left to buttons. */
export function useKeys(handlers: Readonly<Record<string, (() => void) | undefined>>): void {
  const latest = useRef(handlers);
  latest.current = handlers;
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      const { key, target, altKey, ctrlKey, metaKey } = event;
      const handler = latest.current[key];
      const owners = key === ' ' ? 'select, button, [role=button], [type=checkbox]' : 'select';
      const isTaken = target instanceof Element && target.matches(owners);
      if (handler === undefined || altKey || ctrlKey || metaKey || isTaken) return;
      event.preventDefault();
      handler();
    };
    addEventListener('keydown', onKey);
    return () => removeEventListener('keydown', onKey);
  }, []);
}

export function formatElapsed(ms: number): string {
  return `${(ms / 1_000).toFixed(3)} s`;
}
