import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { BatchBuilder } from '../../../../proto/records/batch-builder.ts';
import { stampBatch } from '../../../../proto/records/batch-header.ts';
import type { Send } from '../history/operation.ts';
import { auditReplicas, readReplica } from './audit.ts';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'audit-'));
});
afterEach(() => {
  rmSync(directory, { recursive: true });
});

/** Builds a batch with the product's encoder, to prove that the audit can read its output. */
function buildBatch(baseOffset: number, values: readonly string[], epoch = 1): Buffer {
  const builder = new BatchBuilder({ maxBytes: 65_536 });
  for (const value of values) builder.append(1, null, value);
  const bytes = builder.seal({ producerId: 7, producerEpoch: 0, baseSequence: baseOffset });
  stampBatch(bytes, 0, { baseOffset: offset(baseOffset), leaderEpoch: leaderEpoch(epoch) });
  return bytes;
}

function writeSegment(...batches: readonly Buffer[]): void {
  writeFileSync(join(directory, `${'0'.repeat(20)}.log`), Buffer.concat(batches));
}

function acknowledged(value: string, offset: number): Send {
  const times = { invokedMs: 0, completedMs: 1 };
  return { kind: 'send', process: 'p', partition: 't-0', value, ...times, outcome: 'ok', offset };
}

function audit(...sends: readonly Send[]): string[] {
  const replicas = new Map([[1, readReplica(directory)]]);
  return auditReplicas({ partition: 't-0', replicas, acknowledged: sends });
}

function flipLastByte(batch: Buffer): Buffer {
  const last = batch.length - 1;
  batch.writeUInt8(batch.readUInt8(last) ^ 1, last);
  return batch;
}

describe('replica file audit', () => {
  test('passes a log that contains every acknowledged record', () => {
    writeSegment(buildBatch(0, ['a', 'b']), buildBatch(2, ['c']));
    expect(audit(acknowledged('a', 0), acknowledged('c', 2))).toEqual([]);
  });

  test('reports a missing acknowledged record with its offset', () => {
    writeSegment(buildBatch(0, ['a', 'b']));
    expect(audit(acknowledged('c', 2))).toEqual([
      't-0, node 1: c was acknowledged at 2, which holds nothing',
    ]);
  });

  test('reports a duplicated record', () => {
    writeSegment(buildBatch(0, ['a', 'a']));
    expect(audit()).toEqual(['t-0, node 1: a is duplicated at offsets 0 and 1']);
  });

  test('reports replicas whose bytes differ', () => {
    writeSegment(buildBatch(0, ['a']));
    const first = readReplica(directory);
    writeSegment(buildBatch(0, ['b']));
    const replicas = new Map([
      [1, first],
      [2, readReplica(directory)],
    ]);
    const violations = auditReplicas({ partition: 't-0', replicas, acknowledged: [] });
    expect(violations).toEqual(['t-0: node 2 (end 1) and node 1 (end 1) differ']);
  });

  test.each([
    [
      'a gap between offsets',
      () => writeSegment(buildBatch(0, ['a']), buildBatch(2, ['b'])),
      /follows offset 0/,
    ],
    [
      'a decreasing leader epoch',
      () => writeSegment(buildBatch(0, ['a'], 3), buildBatch(1, ['b'], 2)),
      /epoch 2 after 3/,
    ],
    ['a torn end', () => writeSegment(buildBatch(0, ['a']).subarray(0, -1)), /torn batch/],
    ['a changed byte', () => writeSegment(flipLastByte(buildBatch(0, ['a']))), /checksum mismatch/],
  ])('rejects a segment with %s', (_what, write, message) => {
    write();
    expect(() => readReplica(directory)).toThrow(message);
  });

  test('imports no product code', () => {
    const files = readdirSync(import.meta.dirname).filter((name) => !name.endsWith('.test.ts'));
    for (const name of files)
      expect(readFileSync(join(import.meta.dirname, name), 'utf8')).not.toMatch(
        /from '.*\/(proto|broker|client|controller|tools)\//,
      );
  });
});
