import { describe, expect, it } from 'vitest';
import { groupService } from '../../../../proto/generated/highwater/v1/group.ts';
import { emptyImage } from '../../../../proto/metadata/image.ts';
import { parsePartitionKey } from '../../../../proto/model/ids.ts';
import {
  commitRequest,
  key,
  loadCoordinator,
} from '../../coordinator/group/coordinator-fixture.ts';
import { serveGroups } from '../api-fixture.ts';

describe('GroupApi.fetchOffsets', () => {
  it('returns a partition once, however often the request lists it', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const committed = coordinator.commit('g', commitRequest('', -1, 7));
    await time.advance(1);
    log.acknowledge();
    await committed;
    const { rpc, channel } = await serveGroups(coordinator, emptyImage);
    const { topicId, partition } = parsePartitionKey(key);
    const list = {
      topicId,
      topic: '',
      partitions: [partition, partition],
      assignedGenerations: [],
    };
    const request = { group: 'g', generation: 0, partitions: [list, list] };
    const call = channel.unary(groupService.fetchOffsets, request, { timeoutMs: 5_000 });
    expect((await rpc.settled(call)).offsets).toMatchObject([{ position: { offset: 7 } }]);
  });
});
