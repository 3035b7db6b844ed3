import { describe, expect, it } from 'vitest';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, errorToFailure, failureToError } from '../../../proto/model/failure.ts';

describe('conversion between errors and failures', () => {
  it.each([
    ['NOT_LEADER', 'maybe-written'],
    ['ACK_TIMEOUT', 'not-written'],
  ] as const)('keeps %s as %s, which is not the default of that code', (code, outcome) => {
    const details = { leader: '2' };
    const failure = errorToFailure(new HighwaterError(code, 'text', { outcome, details }));
    expect(failureToError(failure)).toMatchObject({ code, message: 'text', outcome, details });
  });

  it('turns an unknown code into INTERNAL and keeps the code as a fact', () => {
    expect(failureToError({ ...createFailure('NOT_LEADER'), code: 'NEWER' })).toMatchObject({
      code: 'INTERNAL',
      outcome: 'not-written',
      details: { code: 'NEWER' },
    });
  });
});
