/** Many clients behind one address, all on one broker. Half speak gRPC, and half Kafka's protocol. */
import { ok, strictEqual } from 'node:assert';
import { once } from 'node:events';
import { connect as connectHttp2, type IncomingHttpHeaders } from 'node:http2';
import { connect as connectTcp } from 'node:net';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import type { ProcessNode } from '../../support/process-cluster.ts';
import type { ScaleCase } from './scale-case.ts';

interface Connection {
  readonly isOpen: () => boolean;
  /** Asks for the cluster's metadata. */
  request(): Promise<void>;
  close(): void;
}

/** Kafka's Metadata request, version 1, for no topics. */
const kafkaRequest = Buffer.from('0000000f000300010000000100017800000000', 'hex');
const emptyGrpcMessage = Buffer.alloc(5);

function openKafka(address: string): Connection {
  const { hostname, port } = new URL(`tcp://${address}`);
  const socket = connectTcp(Number(port), hostname).on('error', () => undefined);
  return {
    isOpen: () => !socket.destroyed,
    request: () =>
      new Promise((resolve, reject) => {
        const onClose = (): void => reject(new Error('a Kafka connection was refused'));
        socket
          .once('close', onClose)
          .once('data', () => resolve(void socket.off('close', onClose)));
        socket.write(kafkaRequest);
      }),
    close: () => socket.destroy(),
  };
}

function openGrpc(address: string): Connection {
  const session = connectHttp2(`http://${address}`).on('error', () => undefined);
  return {
    isOpen: () => !session.closed && !session.destroyed,
    async request() {
      const call = session.request({
        ':method': 'POST',
        ':path': metadataService.getMetadata.path,
        'content-type': 'application/grpc',
        te: 'trailers',
      });
      let status: unknown;
      call.on('trailers', (trailers: IncomingHttpHeaders) => (status = trailers['grpc-status']));
      await once(call.end(emptyGrpcMessage).resume(), 'close');
      strictEqual(status, '0', 'a gRPC call was refused');
    },
    close: () => session.destroy(),
  };
}

export const connections: ScaleCase = {
  unit: 'connections from one address',
  fullSize: 10_000,
  fileLimit: (size) => Math.max(1_024, 2 * size + (size < 10_000 ? 1_024 : 0)),

  async load({ cluster, client, size }) {
    // The test kills the active controller.
    let node: ProcessNode = cluster.node((await client.admin.describeCluster()).controller ?? 1);
    let pid = 0;
    let open: Connection[] = [];
    return {
      async check() {
        if (node.isRunning && node.pid === pid)
          ok(
            open.every(({ isOpen }) => isOpen()),
            'a running broker closed a connection',
          );
        else open = [];
        node = node.isRunning ? node : (cluster.nodes.find(({ isRunning }) => isRunning) ?? node);
        pid = node.pid;
        await forEachConcurrent(Array.from({ length: size }).keys(), 100, (at) => {
          open[at] ??= (at % 2 === 0 ? openKafka : openGrpc)(node.grpc);
          return open[at].request();
        });
        // A full broker also answers these requests, but does not count their connections.
        const { problems } = await client.admin.health();
        ok(!problems.some((problem) => problem.includes('connections')), problems.join(' '));
      },
      close() {
        for (const connection of open) connection.close();
        return Promise.resolve();
      },
    };
  },
};
