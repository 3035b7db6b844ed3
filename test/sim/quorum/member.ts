/**
 * Runs the production Raft implementation on a simulated machine. The store and transport are
 * wrapped so that checkers can see what is durable and what is sent.
 */
import type { Snapshot } from '../../../controller/raft/core/effects.ts';
import { type LogPosition, LogView } from '../../../controller/raft/core/log.ts';
import type { Envelope } from '../../../controller/raft/core/messages.ts';
import type { HardState, RaftTiming } from '../../../controller/raft/core/state.ts';
import { type Voter, type VoterId, voterId } from '../../../controller/raft/core/voter.ts';
import { Quorum } from '../../../controller/raft/quorum.ts';
import { openQuorumStore, type QuorumStore } from '../../../controller/raft/store.ts';
import { quorumTables } from '../../../controller/raft/store-rows.ts';
import { createLinkTransport, type QuorumTransport } from '../../../controller/raft/transport.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { bootstrapQuorum } from '../../controller/raft/bootstrap-quorum.ts';
import type { World } from '../world.ts';
import { HashMachine } from './hash-machine.ts';
import type { Host, Machine } from './machine.ts';

/** The Raft state known to be flushed to disk. */
export interface DurableQuorum {
  readonly hard: HardState;
  readonly log: LogView;
  readonly snapshot: Snapshot | undefined;
}

/** A quorum member across restarts, as checkers see it. */
export class Member {
  readonly id: VoterId;
  readonly machine: Machine;
  /** The running process; undefined while the machine is down. */
  quorum: Quorum | undefined;
  replica = new HashMachine();
  durable: DurableQuorum | undefined;
  /** What it had flushed before each restart since its log was last intact. */
  formerLogs: LogView[] = [];
  /** Called for each message before it leaves. */
  onSend: (message: Envelope, durable: DurableQuorum | undefined) => void = () => {};

  constructor(machine: Machine) {
    this.machine = machine;
    this.id = voterId(machine.nodeId, machine.storageId);
  }

  get isRunning(): boolean {
    return this.quorum !== undefined && this.machine.state !== 'down';
  }

  get voter(): Voter {
    const { nodeId, storageId, address } = this.machine;
    return { id: this.id, nodeId, storageId, ...address };
  }
}

export interface QuorumProgram {
  readonly world: World;
  readonly timing: RaftTiming;
  readonly snapshotEveryBytes: number;
  /** The bootstrap voters. Other members join later. */
  readonly initialVoters: () => readonly Voter[];
  readonly member: () => Member;
}

/** Returns a program that opens the store, bootstraps it on first start and runs Raft. */
export function quorumProgram(program: QuorumProgram): (host: Host) => Promise<void> {
  return async (host) => {
    const member = program.member();
    member.quorum = undefined;
    const keyValues = await host.keyValues.open('meta', {
      durability: 'synced',
      tables: quorumTables,
    });
    const initialVoters = program.initialVoters();
    const isInitialVoter = initialVoters.some(({ id }) => id === member.id);
    const store = await (isInitialVoter
      ? bootstrapQuorum(keyValues, initialVoters)
      : openQuorumStore(keyValues));
    member.replica = new HashMachine();
    const quorum = new Quorum({
      self: member.id,
      store: trackDurableState(store, member, program.world),
      transport: observeSends(
        createLinkTransport({ endpoint: host.endpoint, clock: host.clock, self: member.id }),
        member,
        program.world,
      ),
      stateMachine: member.replica,
      clock: host.clock,
      random: host.random,
      logger: createTraceLogger(program.world, member),
      timing: program.timing,
      snapshotEveryBytes: program.snapshotEveryBytes,
      onFatal: (error) => host.exit(error.message),
    });
    member.quorum = quorum;
    quorum.start();
  };
}

/** Updates `member.durable` after each flush. */
function trackDurableState(store: QuorumStore, member: Member, world: World): QuorumStore {
  const { hard, base, snapshot } = store.loaded;
  const last: LogPosition = store.loaded.entries.at(-1) ?? base;
  world.note(`load ${member.id.slice(0, 1)} term ${hard.term} last ${last.index}/${last.term}`);
  if (store.recovery.damagedFrom !== undefined) world.reach('damage-found');
  if (store.recovery.tornRows > 0) world.reach('torn-tail-cut');
  if (member.durable?.hard.damage === undefined) member.formerLogs = [];
  if (member.durable !== undefined) member.formerLogs.push(member.durable.log);
  member.durable = { hard, log: LogView.from(base, store.loaded.entries), snapshot };
  return {
    ...store,
    persist: async (effects, commitIndex) => {
      const { state } = member.quorum ?? {};
      await store.persist(effects, commitIndex);
      if (state !== undefined) {
        member.durable = { hard: state.hard, log: state.log, snapshot: state.snapshot };
      }
    },
  };
}

function observeSends(transport: QuorumTransport, member: Member, world: World): QuorumTransport {
  return {
    start: (handlers) => transport.start(handlers),
    setPeers: (voters) => transport.setPeers(voters),
    close: () => transport.close(),
    send: (message) => {
      const { from, to, term, body } = message;
      world.note(`${from.slice(0, 1)}>${to.slice(0, 1)} ${term} ${body.kind}`);
      member.onSend(message, member.durable);
      transport.send(message);
    },
  };
}

/** Returns a logger that writes to the trace and the coverage counters. */
function createTraceLogger(world: World, member: Member): typeof silentLogger {
  const log = (event: string, _message: string, fields = {}) => {
    world.note(`${member.id.slice(0, 1)} ${event} ${JSON.stringify(fields)}`);
    const reason = 'reason' in fields ? ` ${String(fields.reason)}` : '';
    world.reach(`${event}${reason}`);
  };
  return { ...silentLogger, info: log, warn: log, error: log };
}
