import { isUtf8 } from 'node:buffer';
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { describe, expect, it, onTestFinished } from 'vitest';
import { bundleForWorker } from '../../../../../tools/build/lab-worker.ts';
import { BrowserBuffer } from '../../../../../tools/demo/lab/worker/browser/buffer.ts';
import * as variants from '../../../../../tools/demo/lab/worker/browser/node-modules.ts';

describe("the browser variants of Node's modules", () => {
  it('encode, copy, compare and hash bytes as Node does', async () => {
    const use = (Class: typeof Buffer, bytes: Uint8Array) => {
      const buffer = Class.from(bytes);
      const text = buffer.toString('base64url');
      const target = new Uint8Array(bytes.length + 2);
      const copied = buffer.copy(target.subarray(1), 1);
      return [text, copied, target, Class.from(text, 'base64url').equals(bytes)];
    };
    await fc.assert(
      fc.property(fc.uint8Array(), fc.string({ unit: 'grapheme' }), (bytes, text) => {
        expect(use(BrowserBuffer, bytes)).toEqual(use(Buffer, bytes));
        expect(variants.isUtf8(bytes)).toBe(isUtf8(bytes));
        expect(variants.createHash('sha256').update(bytes).update(text).digest('base64url')).toBe(
          createHash('sha256').update(bytes).update(text).digest('base64url'),
        );
      }),
    );
  });

  it('throw for a feature that a browser lacks', () => {
    expect(() => variants.gzipSync()).toThrow('gzip is not available in a browser');
    expect(() => variants.createHash('md5')).toThrow('The hash md5 is not available in a browser');
  });
});

describe("the worker's build", () => {
  function bundle(source: string): Promise<string> {
    const folder = mkdtempSync(join(tmpdir(), 'highwater-worker-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    writeFileSync(join(folder, 'entry.ts'), source);
    return bundleForWorker(join(folder, 'entry.ts'));
  }

  it.each([
    ["export { readFileSync } from 'node:fs';", 'Could not resolve "node:fs"'],
    ["import { randomUUID } from 'node:crypto'; randomUUID();", 'No matching export'],
    ["import * as all from 'node:crypto'; all.randomUUID();", 'will always be undefined'],
  ])('fails on an import that has no browser variant: %s', async (source, message) => {
    await expect(bundle(source)).rejects.toThrow(message);
  });

  it('includes the licences of the bundled libraries', async () => {
    expect(await bundle('')).toMatch(/^\/\*! buffer\nThe MIT License/m);
  });
});
