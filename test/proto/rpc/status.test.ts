import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { type ErrorCode, errorTable, HighwaterError } from '../../../proto/model/errors.ts';
import { decodeErrorDetails, encodeErrorDetails } from '../../../proto/rpc/error-details.ts';
import { errorToStatus, statusToError } from '../../../proto/rpc/status.ts';

const codes = Object.keys(errorTable) as ErrorCode[];

describe('gRPC status conversion', () => {
  it('round-trips all fields of any error', async () => {
    await fc.assert(
      fc.property(
        fc.constantFrom(...codes),
        fc.string({ maxLength: 100 }),
        fc.dictionary(
          fc
            .string({ minLength: 1, maxLength: 10 })
            .filter((key) => key !== 'outcome' && key !== '__proto__'),
          fc.string({ maxLength: 20 }),
          { maxKeys: 5 },
        ),
        fc.constantFrom('not-written' as const, 'maybe-written' as const),
        (code, message, details, outcome) => {
          const error = new HighwaterError(code, message, { details, outcome });
          const received = statusToError(errorToStatus(error), true);
          expect([received.code, received.message, received.outcome]).toEqual([
            code,
            message,
            outcome,
          ]);
          expect({ ...received.details }).toEqual({ ...error.details });
        },
      ),
    );
  });

  it('derives the error from the status code and whether the request was sent if details are missing', () => {
    const cases: [number, ErrorCode][] = [
      [1, 'CANCELLED'],
      [2, 'INTERNAL'],
      [4, 'DEADLINE_EXCEEDED'],
      [8, 'OVERLOADED'],
      [12, 'UNSUPPORTED_VERSION'],
      [14, 'CONNECTION_LOST'],
      [99, 'INTERNAL'],
    ];
    for (const [code, expected] of cases) {
      expect(statusToError({ code, message: '' }, true).code).toBe(expected);
      expect(statusToError({ code, message: '' }, false).outcome).toBe('not-written');
    }
    expect(statusToError({ code: 14, message: '' }, true).outcome).toBe('maybe-written');
    expect(statusToError({ code: 8, message: '' }, true).outcome).toBe('maybe-written');
  });

  it.each([
    [8, 'OVERLOADED', 'not-written'],
    [3, 'INVALID_REQUEST', 'maybe-written'],
  ])(
    'preserves the fields of an error with an unknown code and status %i',
    (code, known, outcome) => {
      const metadata = new Map(Object.entries({ quota: '7', outcome }));
      const details = encodeErrorDetails(code, 'm', {
        reason: 'LATER',
        domain: 'highwater',
        metadata,
      });
      expect(statusToError({ code, message: 'm', details }, true)).toMatchObject({
        code: known,
        outcome,
        details: { code: 'LATER', quota: '7' },
      });
    },
  );

  it('truncates non-ASCII text to fit the common 8 KiB header limit', () => {
    const text = '日'.repeat(2_000);
    const { message, details } = errorToStatus(
      new HighwaterError('INVALID_CONFIG', text, { details: { value: text } }),
    );
    expect(message.startsWith('日'.repeat(300))).toBe(true);
    expect(message.endsWith('日…')).toBe(true);
    const bytes = encodeURIComponent(message).length + (details?.toString('base64').length ?? 0);
    expect(bytes).toBeLessThan(7 * 1024);
  });

  it('ignores corrupt details without throwing', async () => {
    const whole = errorToStatus(
      new HighwaterError('NOT_LEADER', 'm', { details: { leader: 3 } }),
    ).details;
    await fc.assert(
      fc.property(
        fc.uint8Array({ maxLength: 60 }),
        fc.nat(whole?.length ?? 0),
        (garbage, length) => {
          decodeErrorDetails(garbage);
          decodeErrorDetails(Buffer.concat([whole?.subarray(0, length) ?? garbage, garbage]));
          const error = statusToError(
            { code: 9, message: 'm', details: Buffer.from(garbage) },
            true,
          );
          expect(error).toBeInstanceOf(HighwaterError);
        },
      ),
    );
  });
});
