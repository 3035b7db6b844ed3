import { openClient } from '../../../client/client.ts';
import type { RpcConnector } from '../../../proto/runtime/rpc.ts';
import { simulatedNodes } from '../support/simulated-nodes.ts';

/** Sees each unary request on its way to the broker, and may delay or fail it or its response. */
type Interceptor = <Response>(method: string, send: () => Promise<Response>) => Promise<Response>;

/** Starts a node, with the client `hw`, whose network a test can disturb, and the client `rival`. */
export async function startLocks() {
  const nodes = await simulatedNodes(['broker,controller']);
  const runtime = nodes.clientRuntime();
  const sent: string[] = [];
  let interceptor: Interceptor = (_, send) => send();
  const connector: RpcConnector = {
    connect(address, purpose) {
      const channel = runtime.connector.connect(address, purpose);
      return {
        address,
        receivedBytes: () => channel.receivedBytes(),
        close: () => channel.close(),
        stream: (...args) => channel.stream(...args),
        unary(method, ...args) {
          const name = method.path.slice(method.path.lastIndexOf('/') + 1);
          sent.push(name);
          return interceptor(name, () => channel.unary(method, ...args));
        },
      };
    },
  };
  const hw = await nodes.run(openClient({ ...runtime, connector }, { brokers: nodes.addresses }));
  // The first lock creates the coordinators' topic.
  await nodes.run(hw.lock('first').then((lock) => lock.release()));
  return {
    ...nodes,
    hw,
    rival: nodes.client,
    countSent: (method: string) => sent.filter((name) => name === method).length,
    /** Disturbs the next `times` requests of one method. */
    disturb: (
      method: string,
      times: number,
      fault: <Response>(send: () => Promise<Response>) => Promise<Response>,
    ): void => {
      let left = times;
      interceptor = (name, send) => (name === method && left-- > 0 ? fault(send) : send());
    },
  };
}
