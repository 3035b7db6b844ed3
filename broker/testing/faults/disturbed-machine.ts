/**
 * A machine whose node can be paused, isolated, slowed and ended, from within one process. For clusters
 * in tests: the node itself is the ordinary one.
 */
import type { NodeConfig } from '../../../proto/model/node-settings.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { createNodeMachine, type Machine, type NodeMachine } from '../../main/machine.ts';
import { EndingFiles } from './ending-files.ts';
import { GatedNetwork } from './gated-network.ts';
import { gatedRpcServer } from './gated-rpc-server.ts';
import { HeldClock } from './held-clock.ts';
import { InputGate } from './input-gate.ts';

export interface Disturbance {
  /** Holds its clock and its inputs, as a stop of the process would. */
  pause(): void;
  resume(): void;
  /** Destroys its connections and refuses others; false lets them come again. */
  isolate(isIsolated: boolean): void;
  /** Whatever reaches it takes so much longer. */
  slow(ms: number): void;
  /** Cuts it off and lets its own ending run: the node is about to be abandoned. */
  beginEnd(): void;
  /** Nothing of it happens any more, and its files are closed. */
  end(): Promise<void>;
}

/** The machine of one node, and what can be done to it. */
export function disturbedMachine(settings: NodeConfig): {
  readonly machine: Machine;
  readonly disturbance: Disturbance;
} {
  const clock = new HeldClock(nodeClock);
  const base = createNodeMachine(settings, {}, clock);
  const gate = new InputGate(nodeClock);
  const network = new GatedNetwork(base.network, gate, nodeClock);
  const files = new EndingFiles(base.fileSystem);
  const servers = new Set<ReturnType<NodeMachine['createRpcServer']>>();
  const isolate = (isIsolated: boolean): void => {
    network.isolate(isIsolated);
    for (const server of servers) server.setUnreachable(isIsolated);
  };
  const machine: Machine = {
    ...base,
    network,
    fileSystem: files.fileSystem,
    createRpcServer(isReady, identify) {
      const server = base.createRpcServer(isReady, identify);
      servers.add(server);
      return gatedRpcServer(server, gate);
    },
  };
  const disturbance: Disturbance = {
    pause() {
      clock.hold();
      gate.hold();
    },
    resume() {
      clock.release();
      gate.release();
    },
    isolate,
    slow: (ms) => gate.delay(ms),
    beginEnd() {
      gate.end();
      isolate(true);
      clock.release();
    },
    end() {
      clock.end();
      return files.end();
    },
  };
  return { machine, disturbance };
}
