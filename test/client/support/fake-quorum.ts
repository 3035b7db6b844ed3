import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { revision } from '../../../proto/model/offset.ts';
import type { RpcServer } from '../../../proto/runtime/rpc.ts';
import type { FakeCluster } from './fake-cluster.ts';

/** Node 1 is the active controller and stays it, whoever is asked to take over; no change of the voters ends. */
export function tellOfQuorum(server: RpcServer, cluster: FakeCluster): void {
  server.unary(adminService.describeCluster, async () => ({
    ...adminService.describeCluster.response.decode(Buffer.alloc(0)),
    controller: nodeId(1),
    brokers: cluster.metadata(true).brokers.map((broker) => ({
      ...broker,
      address: '',
      state: broker.fenced ? 'fenced' : 'active',
      leaders: 0,
      replicas: 0,
    })),
    voters: Array.from(cluster.brokers.keys(), (id) => ({
      nodeId: id,
      address: '',
      storageId: '',
      isActive: id === 1,
      isLearner: false,
      hasLostStorage: false,
    })),
  }));
  server.unary(adminService.changeVoter, () => new Promise(() => undefined));
  server.unary(adminService.transferController, async (request) => ({
    nodeId: request.nodeId,
    revision: revision(cluster.revision),
  }));
}
