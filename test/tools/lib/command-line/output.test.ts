import { describe, expect, it } from 'vitest';
import { createOutput } from '../../../../tools/lib/command-line/output.ts';

/** Captures output. With `columns`, the sinks act as a terminal. */
function captureOutput(columns?: number) {
  const written: string[] = [];
  const sink = {
    write: (chunk: Uint8Array | string) => written.push(chunk.toString()) > 0,
    once: () => undefined,
    ...(columns === undefined ? {} : { columns }),
  };
  return { output: createOutput({ out: sink, err: sink }, false), written };
}

describe('Output.status', () => {
  it('keeps the terminal status line below other messages until it is cleared', () => {
    const { output, written } = captureOutput(10);
    output.status('a long status');
    output.note('done');
    output.status('');
    output.note('end');
    const clear = '\r\u001b[K';
    expect(written).toEqual([`${clear}a long st`, `${clear}done\na long st`, clear, 'end\n']);
  });

  it('prints nothing when stderr is not a terminal', () => {
    const { output, written } = captureOutput();
    output.status('3 left');
    output.note('done');
    expect(written).toEqual(['done\n']);
  });
});
