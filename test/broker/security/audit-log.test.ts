import { describe, expect, it } from 'vitest';
import { AuditLog } from '../../../broker/security/audit-log.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { VirtualTime } from '../../support/runtime/virtual-time.ts';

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
});
