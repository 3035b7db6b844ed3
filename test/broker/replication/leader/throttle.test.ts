import { describe, expect, it } from 'vitest';
import { throttledRate } from '../../../../broker/replication/leader/throttle.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { partitionNumber } from '../../../../proto/model/ids.ts';
import { followerRateSetting } from '../../../../proto/model/settings/broker-settings.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  theTopic,
  topicWith,
} from '../../../proto/metadata/metadata-builders.ts';

/** Broker 3 is outside the ISR of two partitions, led by brokers 1 and 2, and may receive 100 bytes/s. */
const lagging = after(
  clusterOf(1, 2, 3),
  topicWith(
    state([1, 3], { isr: nodes(1) }),
    state([2, 3], { isr: nodes(2), partition: partitionNumber(1) }),
  ),
  record('brokerConfigChanged', { broker: 3, config: new Map([[followerRateSetting, '100']]) }),
);

describe('throttledRate', () => {
  it.each([
    ['follower', '', [1000, 1000]],
    ['follower', '0:3', [100, 1000]],
    ['leader', '1:2', [1000, 100]],
    ['follower', '*', [50, 50]],
  ])(
    'splits the follower rate among the leaders that the %s list "%s" covers',
    (side, list, rates) => {
      const config = new Map([[`${side}.replication.throttled.replicas`, list]]);
      const image = after(lagging, record('topicConfigChanged', { topicId: theTopic, config }));
      expect(nodes(1, 2).map((leader) => throttledRate(image, leader, 1000))).toEqual(rates);
    },
  );
});
