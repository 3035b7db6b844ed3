import assert from 'node:assert/strict';
import {
  decodeFinished,
  encodeFinished,
} from '../../../../client/consumer/core/finished-records.ts';
import type { FuzzTarget } from '../runner.ts';

/** The finished records in an offset commit's metadata, which any client can write. */
export const commitMetadataTarget: FuzzTarget = {
  name: 'commit-metadata',
  async seeds() {
    return ['7@1:BQ', '100@2:_-8B 130@3:AQ'].map((text) => Buffer.from(text));
  },
  check(input) {
    const records = decodeFinished(input.toString());
    assert.ok(records.size <= 6 * input.length, 'there are more records than bits');
    for (const [offset, epoch] of decodeFinished(encodeFinished(records)))
      assert.equal(records.get(offset), epoch, 're-encoding marked another record as finished');
  },
};
