/** The narration of a run. It scrolls to keep the current step in view. */
import { useLayoutEffect, useRef } from 'preact/hooks';
import type { Narration } from '../../lesson-messages.ts';
import { formatElapsed, stepSigns } from './player.tsx';

interface Props {
  readonly steps: readonly Narration[];
  /** The index of the step to highlight. Later ones are dimmed. */
  readonly current: number;
  readonly textOf?: (step: Narration) => string;
  /** Absent while a lesson is live. */
  readonly onSelect: ((step: Narration) => void) | undefined;
}

export function Story({ steps, current, textOf, onSelect }: Props) {
  const list = useRef<HTMLOListElement>(null);
  useLayoutEffect(() => {
    const item = list.current?.children[current];
    if (item instanceof HTMLElement)
      list.current?.scrollTo({
        top: item.offsetTop + (item.offsetHeight - list.current.clientHeight) / 2,
      });
  }, [steps[current], onSelect === undefined]);
  return (
    <ol class="story" ref={list} aria-live={onSelect ? undefined : 'polite'}>
      {steps.map((step, index) => (
        <li key={index} class={`story-${step.style}`} data-ahead={index > current}>
          <button
            type="button"
            disabled={onSelect === undefined}
            aria-current={index === current ? 'step' : undefined}
            onClick={() => onSelect?.(step)}
          >
            <time class="event-time">{formatElapsed(step.atMs)}</time>
            <span class={`event-sign sign-${step.style}`} aria-hidden="true">
              {stepSigns[step.style]}
            </span>
            <span class="story-text">
              {step.subject && <small class="muted">{step.subject} </small>}
              {textOf?.(step) ?? step.text}
            </span>
          </button>
        </li>
      ))}
    </ol>
  );
}
