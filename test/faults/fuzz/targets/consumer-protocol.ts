import assert from 'node:assert/strict';
import {
  decodeAssignment,
  decodeSubscription,
  encodeAssignment,
  encodeSubscription,
} from '../../../../broker/coordinator/group/core/consumer-protocol.ts';
import type { FuzzTarget } from '../runner.ts';

/** The subscriptions and assignments inside Kafka's classic group protocol. */
export const consumerProtocolTarget: FuzzTarget = {
  name: 'consumer-protocol',
  async seeds() {
    return [
      encodeSubscription(['orders', 'payments']),
      encodeAssignment([{ topic: 'orders', partitions: [0, 7] }]),
    ];
  },
  check(input) {
    assert.ok(
      2 * (decodeSubscription(input)?.length ?? 0) <= input.length,
      'there are more topics than bytes for them',
    );
    const partitions = decodeAssignment(input)?.flatMap((topic) => topic.partitions) ?? [];
    assert.ok(
      4 * partitions.length <= input.length,
      'there are more partitions than bytes for them',
    );
  },
};
