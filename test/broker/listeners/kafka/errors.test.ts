import { describe, expect, it } from 'vitest';
import {
  clusterError,
  fetchError,
  groupError,
  produceError,
  topicError,
  transactionError,
} from '../../../../broker/listeners/kafka/errors.ts';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { errorTable, isErrorCode } from '../../../../proto/model/errors.ts';
import { createFailure, failureToError } from '../../../../proto/model/failure.ts';

const codes = Object.keys(errorTable).filter(isErrorCode);

describe('Kafka error mapping', () => {
  it('never yields a code that clients take for success', () => {
    const mappings = [
      clusterError,
      fetchError,
      groupError,
      produceError,
      topicError,
      transactionError,
    ];
    const mapped = mappings.flatMap((map) =>
      codes.map((code) => map(createFailure(code)).errorCode),
    );
    expect(mapped).not.toContain(kafkaErrors.NONE);
    expect(mapped).not.toContain(kafkaErrors.DUPLICATE_SEQUENCE_NUMBER);
  });

  it('never reports a write that may have been applied as refused before the append', () => {
    const mapped = codes.map(
      (code) => produceError(createFailure(code, { outcome: 'maybe-written' })).errorCode,
    );
    expect(mapped).not.toContain(kafkaErrors.NOT_LEADER_OR_FOLLOWER);
    expect(mapped).not.toContain(kafkaErrors.NOT_ENOUGH_REPLICAS);
  });

  it('names the resource on which a permission is missing', () => {
    const denial = createFailure('PERMISSION_DENIED', { details: { resourceType: 'topic' } });
    expect(groupError(denial).errorCode).toBe(kafkaErrors.TOPIC_AUTHORIZATION_FAILED);
    expect(groupError(failureToError(denial))).toEqual(groupError(denial));
  });
});
