/** One node of the lab: the faults that the user can inflict on it, and the reports of what it does. */

import type { RunningNode } from '../../../../broker/main/node.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { LogFields, Logger } from '../../../../proto/runtime/logger.ts';
import type { NodeCondition } from '../../../console/lesson-messages.ts';
import type { MemoryRpcNetwork } from '../../../testing/virtual/rpc/memory-rpc-network.ts';
import type { VirtualClock } from '../../../testing/virtual/virtual-clock.ts';
import type { VirtualWorld } from '../../../testing/virtual/virtual-network.ts';
import { VirtualNode } from '../../../testing/virtual/virtual-node.ts';
import type { ClusterRecorder } from '../../recorder/cluster-recorder.ts';
import { type LoggedEvent, loggedEvent, NodeStates } from '../../recorder/node-states.ts';
import type { Sentence } from '../../recorder/sentences.ts';
import { formatMs } from '../../recorder/wording.ts';
import type { NodeAction } from '../messages.ts';
import type { Journal } from './journal.ts';

export interface MachineContext {
  readonly world: VirtualWorld;
  readonly rpc: MemoryRpcNetwork;
  readonly journal: Journal;
  readonly recorder: ClusterRecorder;
  /** The node has met a defect of its own. */
  fail(problem: string): void;
}

const flushMs = 0.5;

export class Machine {
  readonly node: VirtualNode;
  readonly #context: MachineContext;
  readonly #wipeEffect: string;
  #watched: { readonly running: RunningNode; readonly states: NodeStates } | undefined;
  #condition: NodeCondition['condition'] = 'running';
  #isPoweredOff = false;
  #slowMs = 0;

  constructor(context: MachineContext, id: number, settings: ReadonlyMap<string, string>) {
    this.#context = context;
    this.#wipeEffect =
      settings.get('roles') === 'controller'
        ? 'It has forgotten its votes, so it cannot vote until an operator replaces it, which the lab does not offer. Without two intact controllers, the leader and the ISR cannot change. If all three are wiped, they form a new cluster that has no topic, and the picture keeps the last state of the old one.'
        : 'Once it is restarted, it copies the log from the leader. A record is lost if no other replica has it.';
    this.node = new VirtualNode(context.world, context.rpc, {
      id,
      settings,
      flushMs,
      crashMode: 'prefix',
      createLogger: (clock) => this.#createLogger(clock),
      onFatalError: (error) => this.#onFatalError(HighwaterError.from(error)),
    });
  }

  /** Records what has changed, and then the event that the node has just logged. */
  report(event?: LoggedEvent): void {
    const { id, running } = this.node;
    const { recorder, world } = this.#context;
    const condition = this.#currentCondition();
    if (condition !== this.#condition) recorder.onCondition(id, condition);
    this.#condition = condition;
    if (running !== this.#watched?.running)
      this.#watched = running && { running, states: new NodeStates(running) };
    const states = this.#watched?.states.changes() ?? [];
    if (states.length > 0 || event !== undefined)
      recorder.onReport(id, { timeMs: world.time.now(), states, event });
  }

  act(action: NodeAction): void {
    const { node } = this;
    const sentence = this.#describe(action);
    if (sentence === undefined) {
      const state = this.#condition === 'slow disk' ? 'running' : this.#condition;
      const text = `Nothing happens, because node ${node.id} is ${node.state === 'stopping' ? 'shutting down' : state}.`;
      return this.#context.journal.tell(['step', text]);
    }
    this.#context.journal.tell(sentence);
    if (action !== 'freeze' && action !== 'resume')
      this.#isPoweredOff = action === 'cut-power' || action === 'wipe';
    if (action === 'crash') node.kill();
    else if (action === 'cut-power') node.losePower();
    else if (action === 'freeze') node.pause();
    else if (action === 'resume') node.resume();
    else if (action === 'wipe') this.#wipe();
    else if (node.state === 'down') node.start();
    else node.restart();
  }

  slowDisk(extraMs: number): void {
    const { id } = this.node;
    this.#slowMs = extraMs;
    this.node.slowDown(extraMs);
    this.#context.journal.tell(
      extraMs === 0
        ? ['repair', `The disk of node ${id} is fast again.`]
        : [
            'fault',
            `Every flush on node ${id} now takes ${formatMs(extraMs)} longer.`,
            'With flush=ack, a record counts as stored only once it has been flushed to the disk.',
          ],
    );
  }

  #wipe(): void {
    this.node.loseDisk();
    this.#context.recorder.onWiped(this.node.id);
  }

  #describe(action: NodeAction): Sentence | undefined {
    const { id, state, running } = this.node;
    const when = (applies: boolean, sentence: Sentence) => (applies ? sentence : undefined);
    switch (action) {
      case 'crash':
        return when(state !== 'down', [
          'fault',
          `Node ${id} crashes.`,
          'Its process is killed. The machine keeps what was written, and closes the connections, so the others notice at once.',
        ]);
      case 'cut-power':
        return when(state !== 'down', [
          'fault',
          `Node ${id} loses power.`,
          'Whatever it had not flushed may be gone, as are its messages on the way. The others hear only silence.',
        ]);
      case 'freeze':
        return when(state === 'up', [
          'fault',
          `Node ${id} freezes.`,
          'Its process stands still, as in a long garbage collection. Its connections stay open, and it will not know that time has passed.',
        ]);
      case 'resume':
        return when(state === 'paused', ['repair', `Node ${id} is allowed to run again.`]);
      case 'wipe':
        return ['fault', `Node ${id} is switched off, and gets an empty disk.`, this.#wipeEffect];
      case 'restart':
        if (state === 'down') return ['repair', `Node ${id} is started again.`];
        return when(state === 'up' && running !== undefined, [
          'step',
          `Node ${id} is asked to restart.`,
          'It hands over its leadership and flushes its logs before it exits.',
        ]);
    }
  }

  #currentCondition(): NodeCondition['condition'] {
    const { state, running } = this.node;
    if (state === 'down') return this.#isPoweredOff ? 'powered off' : 'killed';
    if (state === 'paused') return 'frozen';
    if (running === undefined) return 'starting';
    return this.#slowMs > 0 ? 'slow disk' : 'running';
  }

  #createLogger(clock: VirtualClock, bound?: LogFields): Logger {
    const log = (name: string, message: string, fields?: LogFields): void => {
      if (!clock.isStopped) this.report(loggedEvent(name, message, { ...bound, ...fields }));
    };
    return {
      debug: () => undefined,
      info: log,
      warn: log,
      error: log,
      with: (fields) => this.#createLogger(clock, { ...bound, ...fields }),
    };
  }

  /** A node also ends by design, as when its disk stops responding. */
  #onFatalError({ code, message }: HighwaterError): void {
    const { id } = this.node;
    if (code === 'INTERNAL') this.#context.fail(`node ${id} has failed: ${message}`);
    else this.#context.journal.tell(['loss', `Node ${id} exits with an error.`, message]);
  }
}
