import { describe, expect, it } from 'vitest';
import { AuditLog } from '../../../broker/security/audit-log.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';

const denied = { operation: 'read', resourceType: 'topic', resourceName: 'wages' } as const;
const principal = (name: string) => ({ name, host: '10.0.0.1', roles: [] });

function setUp() {
  const time = new VirtualTime();
  const lines: LogLine[] = [];
  return { time, lines, audit: new AuditLog(recordingLogger(lines), time.clock) };
}

describe('AuditLog', () => {
  it('counts what it drops from a flood, and still logs other principals', async () => {
    const { time, lines, audit } = setUp();
    for (let count = 0; count < 1_000; count++) audit.denial(principal('noisy'), denied);
    audit.denial(principal('quiet'), denied);
    await time.advance(1_000);
    audit.denial(principal('noisy'), denied);
    expect(audit.counts.get('denied')).toMatchObject({ total: 1_002, dropped: 980 });
    expect(lines.slice(20)).toMatchObject([
      { fields: { principal: 'quiet', sequence: 1_001 } },
      { fields: { principal: 'noisy' } },
    ]);
  });

  it('logs a change in doubt despite a flood of failed ones, with its settings but not its bytes', async () => {
    const { lines, audit } = setUp();
    const invalid = () => Promise.reject(new HighwaterError('INVALID_REQUEST', 'invalid'));
    await Promise.allSettled(
      Array.from({ length: 100 }, () => audit.change(principal('anna'), 'alterUser', {}, invalid)),
    );
    const request = { config: new Map([['a', 'b']]), set: [{ storedKey: Buffer.from('key') }] };
    const error = new HighwaterError('OUTCOME_UNKNOWN', 'lost');
    await expect(
      audit.change(principal('anna'), 'alterUser', request, () => Promise.reject(error)),
    ).rejects.toBe(error);
    expect(lines.slice(-1)).toMatchObject([
      {
        event: 'audit-change-in-doubt',
        fields: {
          request: { config: { a: 'b' }, set: [{ storedKey: '(hidden)' }] },
        },
      },
    ]);
  });

  it('logs all of a large change, and reads only a part of it in one tick', async () => {
    const { time, lines, audit } = setUp();
    let reads = 0;
    const entry = {
      get topic() {
        reads++;
        return 'x'.repeat(1_000);
      },
    };
    const request = {
      partitions: [...Array.from({ length: 500 }, () => entry), { topic: 'wages' }],
    };
    const changing = audit.change(principal('anna'), 'deleteOffsets', request, async () => 'done');
    await time.advance(0);
    expect(reads).toBeLessThan(50);
    await time.advance(1_000);
    expect(await changing).toBe('done');
    expect(lines.map(({ fields }) => fields?.['requestText']).join('')).toBe(
      JSON.stringify(request),
    );
    expect(lines.at(-1)?.fields).toMatchObject({ sequence: 1, part: lines.length, isLast: true });
  });

  it('logs the end of the longest value that a setting can have', async () => {
    const { time, lines, audit } = setUp();
    const request = { topics: 'wages'.padStart(limits.maxKafkaStringBytes, 'a,') };
    await time.complete(
      audit.change(principal('anna'), 'alterQueue', request, async () => true),
      1_000,
    );
    expect(lines.map(({ fields }) => fields?.['requestText']).join('')).toBe(
      JSON.stringify(request),
    );
  });

  it('logs every change of a request that makes thousands of them', async () => {
    const { time, lines, audit } = setUp();
    for (let group = 0; group < 1_200; group++)
      void audit.change(principal('anna'), 'deleteGroup', { group }, async () => true);
    await time.advance(1_000);
    expect(lines).toHaveLength(1_200);
  });
});
