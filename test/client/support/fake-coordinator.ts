import { groupPage } from '../../../broker/api/group-page.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import type { RpcServer } from '../../../proto/runtime/rpc.ts';
import type { FakeCluster } from './fake-cluster.ts';

/**
 * The group service of one broker. It gives a member all partitions when
 * it joins, and keeps it for ever: no silence is too long for it.
 */
export function coordinateGroups(server: RpcServer, cluster: FakeCluster, id: number): void {
  server.unary(groupService.findCoordinator, async () => ({
    nodeId: nodeId(cluster.coordinator),
    host: `b${cluster.coordinator}`,
    port: 9092,
  }));
  server.unary(groupService.listGroups, async (request) => {
    const names = cluster.listed.get(id) ?? [];
    const groups = names.map((group) => ({ group, state: 'empty', members: 0 }));
    return { ...groupPage(groups, request), leftOut: [] };
  });
  // It holds no replica, so it knows no watermark.
  server.unary(groupService.describeGroup, async ({ group }) => ({
    ...groupService.describeGroup.response.decode(Buffer.alloc(0)),
    group,
    lags: Array.from(cluster.committed.values(), ({ topicId, partition, position }) => ({
      topicId,
      topic: '',
      partition,
      member: '',
      committedOffset: position?.offset,
    })),
  }));
  server.unary(groupService.deleteGroup, async ({ group }) => {
    if (cluster.committed.size === 0)
      throw new HighwaterError('UNKNOWN_GROUP', `no group ${group}`);
    cluster.committed.clear();
    return {};
  });
  server.stream(groupService.join, (stream) => ({
    onMessage: ({ message }) => {
      if (message?.kind === 'leave') stream.end();
      if (message?.kind === 'heartbeat') stream.send({ message: { kind: 'heartbeat', value: {} } });
      if (message?.kind === 'owned')
        cluster.toldHeld.push(
          message.value.partitions.reduce((sum, { partitions }) => sum + partitions.length, 0),
        );
      if (message?.kind !== 'hello') return;
      if (cluster.joinRefusal !== undefined)
        return stream.cancel(new HighwaterError(cluster.joinRefusal, 'not now'));
      cluster.knownGenerations.push(message.value.generation);
      const assign = (generation: number, count: number, given: readonly number[] = []): void => {
        const partitions = Array.from(cluster.topics.values(), (topic) => {
          const some = topic.partitions.slice(0, count);
          return {
            topicId: topic.topicId,
            topic: topic.name,
            partitions: some.map((_, index) => partitionNumber(index)),
            given: some.map((_, index) => given[index] ?? 1),
          };
        });
        stream.send({ message: { kind: 'assignment', value: { generation, partitions } } });
      };
      cluster.leave = (count, ...given) => assign(2, count, given);
      cluster.dismiss = (error) => stream.cancel(error);
      assign(1, Number.POSITIVE_INFINITY);
    },
    onClose: () => stream.end(),
  }));
  server.unary(groupService.commitOffsets, async ({ offsets }) => {
    cluster.commitsAsked++;
    if (!cluster.takesCommits) throw new HighwaterError(cluster.commitRefusal, 'not yet');
    for (const one of offsets) {
      cluster.committed.set(`${one.topicId}/${one.partition}`, one);
      cluster.commits.push(Number(one.position?.offset));
    }
    return { results: offsets.map(({ topicId, partition }) => ({ topicId, partition })) };
  });
  server.unary(groupService.fetchOffsets, async ({ partitions }) => ({
    offsets:
      partitions.length === 0
        ? [...cluster.committed.values()]
        : partitions.flatMap((one) =>
            one.partitions.flatMap(
              (partition) => cluster.committed.get(`${one.topicId}/${partition}`) ?? [],
            ),
          ),
  }));
}
