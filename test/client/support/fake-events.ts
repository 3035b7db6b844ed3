import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { RpcServer } from '../../../proto/runtime/rpc.ts';
import type { FakeCluster } from './fake-cluster.ts';

/** The flight recorder of one broker: it tells what is kept when it is asked, and nothing after that. */
export function tellEvents(server: RpcServer, cluster: FakeCluster): void {
  server.stream(adminService.watchEvents, (stream) => ({
    onMessage: ({ fromSequence }) => {
      if (!cluster.hasController)
        return stream.cancel(
          new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'no active controller answered'),
        );
      const events = cluster.events.filter(({ sequence }) => sequence >= fromSequence);
      stream.send({ events, caughtUp: true });
    },
    onClose: () => stream.end(),
  }));
}
