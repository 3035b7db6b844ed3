/**
 * Narrates a lesson on the terminal with timestamps, word wrapping and optional colour. Each
 * message is also added to the recording.
 */
import type { Output } from '../../client/cli/output.ts';
import { type Claims, explainFailure } from './claims.ts';
import type { Recording, TimelineEntry, TimelineEntryKind } from './recording.ts';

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
  Record<TimelineEntryKind, { readonly mark: string; readonly color?: Color }>
> = {
  chapter: { mark: '■', color: 'bold' },
  step: { mark: '•' },
  explanation: { mark: '?', color: 'cyan' },
  observation: { mark: '→', color: 'yellow' },
  event: { mark: '·', color: 'dim' },
};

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

  constructor(recording: Recording, print: (line: string) => void, style: TerminalStyle) {
    this.#recording = recording;
    this.#print = print;
    this.#style = style;
  }

  /** Starts a new section. */
  chapter(text: string): void {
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

  /** Shows an event from the cluster's journal. */
  event(text: string): void {
    this.#narrate('event', text);
  }

  /** Prints every claim, and the takeaway if they all hold. */
  verdict(claims: Claims, takeaway: string): void {
    this.#print('');
    this.#print(this.#colourize('Verdict', 'bold'));
    for (const check of claims.all) {
      const { claim, holds } = check;
      const mark = this.#colourize(holds ? '✓' : '✗', holds ? 'green' : 'red');
      this.#printWrapped(`  ${mark} `, 4, claim);
      if (!holds) this.#printWrapped('    ', 4, explainFailure(check), 'red');
    }
    const text = claims.hold ? 'The claim holds.' : 'The claim does not hold.';
    this.#print(this.#colourize(text, claims.hold ? 'green' : 'red'));
    if (!claims.hold) return;
    this.#print('');
    this.#printWrapped('Takeaway: ', 10, takeaway);
  }

  #narrate(kind: TimelineEntryKind, text: string): void {
    const entry = this.#recording.add(kind, text);
    const { mark, color } = entryStyles[kind];
    this.#printWrapped(`${formatTime(entry)} ${mark} `, 10, text, color);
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

function formatTime({ atMs }: TimelineEntry): string {
  return `${(atMs / 1_000).toFixed(1)} s`.padStart(7);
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
