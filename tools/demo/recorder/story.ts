/**
 * Narrates a lesson on the terminal with timestamps, word wrapping and optional colour. Each
 * message is also added to the recording.
 */

import {
  type Choices,
  explainFailure,
  formatChoices,
  type LessonInfo,
  type Narration,
  type NarrationStyle,
  outcomeSentences,
  type Verdict,
} from '../../console/lesson-messages.ts';
import type { Output } from '../../lib/command-line/output.ts';
import type { Recording } from './recording.ts';
import { type Sentence } from './sentences.ts';
import { formatList } from './wording.ts';

export interface TerminalStyle {
  /** Maximum line length. */
  readonly width: number;
  readonly hasColor: boolean;
}

const defaultWidth = 100;
const minWidth = 40;
const maxWidth = 120;
const escape = '\u001b[';
const colors = { bold: '1', dim: '2', red: '31', green: '32', yellow: '33', cyan: '36' } as const;
type Color = keyof typeof colors;

const entryStyles: Readonly<
  Record<NarrationStyle, { readonly mark: string; readonly color?: Color }>
> = {
  chapter: { mark: '■', color: 'bold' },
  step: { mark: '•' },
  explanation: { mark: '?', color: 'cyan' },
  observation: { mark: '→', color: 'yellow' },
  fault: { mark: '!', color: 'red' },
  repair: { mark: '+', color: 'green' },
  event: { mark: '·', color: 'dim' },
  loss: { mark: '▼' },
  election: { mark: '★' },
};

/** Events are held this long, to sort them and to tell the same event on several partitions once. */
const holdMs = 50;

interface HeldEvent {
  readonly atMs: number;
  readonly sentence: Sentence;
  readonly subjects: readonly string[];
}

/** Output that is not a terminal gets no colour and the default width. */
export function detectStyle(
  output: Output,
  environment: Readonly<Record<string, string | undefined>>,
): TerminalStyle {
  const { columns } = output;
  const isColorDisabled = (environment['NO_COLOR'] ?? '') !== '' || environment['TERM'] === 'dumb';
  return {
    width: Math.min(maxWidth, Math.max(minWidth, columns ?? defaultWidth)),
    hasColor: columns !== undefined && !isColorDisabled,
  };
}

export class Story {
  readonly #recording: Recording;
  readonly #print: (line: string) => void;
  readonly #style: TerminalStyle;
  /** By text. */
  readonly #heldEvents = new Map<string, HeldEvent>();
  /** Earlier events belong to setting up the cluster. */
  #firstChapterMs = Infinity;

  constructor(recording: Recording, print: (line: string) => void, style: TerminalStyle) {
    this.#recording = recording;
    this.#print = print;
    this.#style = style;
  }

  title({ name, summary }: LessonInfo, choices: Choices): void {
    const suffix = Object.keys(choices).length === 0 ? '' : ` (${formatChoices(choices)})`;
    this.#printWrapped('', 0, `${name}${suffix}: ${summary}`, 'bold');
  }

  /** Starts a new section. */
  chapter(text: string): void {
    this.#releaseEvents();
    this.#firstChapterMs = Math.min(this.#firstChapterMs, this.#recording.elapsedMs);
    this.#print('');
    this.#narrate('chapter', text);
  }

  /** Describes an action or its result. */
  step(text: string): void {
    this.#narrate('step', text);
  }

  /** Explains the mechanism behind a step. */
  explain(text: string): void {
    this.#narrate('explanation', text);
  }

  /** Highlights something that the user should look at. */
  observe(text: string): void {
    this.#narrate('observation', text);
  }

  /** Describes a fault that the lesson injects, or its repair. */
  act(style: 'fault' | 'repair', text: string, subject = ''): void {
    this.#narrate(style, text, subject);
  }

  /** Describes something that a node did at `atMs`. */
  event(atMs: number, sentence: Sentence, subject?: string): void {
    if (atMs < this.#firstChapterMs) return;
    if (this.#heldEvents.size === 0) setTimeout(() => this.#releaseEvents(), holdMs).unref();
    const subjects = [
      ...(this.#heldEvents.get(sentence[1])?.subjects ?? []),
      ...(subject ? [subject] : []),
    ];
    this.#heldEvents.set(sentence[1], { atMs, sentence, subjects });
  }

  /** Prints every claim and the outcome, and ends the recording with them. */
  verdict(result: Pick<Verdict, 'outcome' | 'claims' | 'text'>): Verdict {
    const { outcome, claims, text } = result;
    this.#releaseEvents();
    this.#print('');
    this.#print(this.#colourize('Verdict', 'bold'));
    for (const check of claims) {
      const { claim, holds } = check;
      const mark = this.#colourize(holds ? '✓' : '✗', holds ? 'green' : 'red');
      this.#printWrapped(`  ${mark} `, 4, claim);
      if (!holds) this.#printWrapped('    ', 4, explainFailure(check), 'red');
    }
    this.#printWrapped('', 0, outcomeSentences[outcome], outcome === 'holds' ? 'green' : 'red');
    if (outcome === 'holds') {
      this.#print('');
      this.#printWrapped('Takeaway: ', 10, text);
    } else if (text !== '') this.#printWrapped('', 0, text);
    const verdict: Verdict = { kind: 'verdict', atMs: this.#recording.elapsedMs, ...result };
    this.#recording.add(verdict);
    return verdict;
  }

  #narrate(style: NarrationStyle, text: string, subject = ''): void {
    const atMs = this.#recording.elapsedMs;
    this.#releaseEvents();
    this.#recording.keepSamples(atMs);
    this.#tell({ kind: 'narration', atMs, style, text, subject: subject || undefined });
  }

  #releaseEvents(): void {
    const events = [...this.#heldEvents.values()].sort((a, b) => a.atMs - b.atMs);
    this.#heldEvents.clear();
    for (const {
      atMs,
      sentence: [style, text, why],
      subjects,
    } of events)
      this.#tell({
        kind: 'narration',
        atMs,
        style,
        text,
        why,
        subject: formatList(subjects.toSorted()) || undefined,
      });
  }

  #tell(narration: Narration): void {
    const { atMs, style, text, subject } = narration;
    const { mark, color } = entryStyles[style];
    this.#recording.add(narration);
    const time = `${(atMs / 1_000).toFixed(2)} s`.padStart(8);
    this.#printWrapped(`${time} ${mark} `, 11, subject ? `${subject}: ${text}` : text, color);
  }

  #printWrapped(head: string, indent: number, text: string, color?: Color): void {
    wrapText(text, this.#style.width - indent).forEach((line, index) => {
      const before = index === 0 ? head : ' '.repeat(indent);
      this.#print(before + (color === undefined ? line : this.#colourize(line, color)));
    });
  }

  #colourize(text: string, color: Color): string {
    return this.#style.hasColor ? `${escape}${colors[color]}m${text}${escape}0m` : text;
  }
}

/** Wraps text at spaces. A word longer than `width` gets a line of its own. */
export function wrapText(text: string, width: number): string[] {
  const lines: string[] = [];
  let line = '';
  for (const word of text.split(' ')) {
    if (line !== '' && line.length + 1 + word.length > width) {
      lines.push(line);
      line = word;
    } else line = line === '' ? word : `${line} ${word}`;
  }
  return [...lines, line];
}
