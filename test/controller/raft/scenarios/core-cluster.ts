/** A quorum of Raft cores without drivers. The test controls message delivery, flushes and time. */
import type { Effect } from '../../../../controller/raft/core/effects.ts';
import type { InputBody } from '../../../../controller/raft/core/inputs.ts';
import { type EntryBody, type LogEntry, LogView } from '../../../../controller/raft/core/log.ts';
import type { Envelope } from '../../../../controller/raft/core/messages.ts';
import { createMember, step } from '../../../../controller/raft/core/raft.ts';
import type { HardState, RaftState } from '../../../../controller/raft/core/state.ts';
import { nodeIdOf, type Voter, voterId } from '../../../../controller/raft/core/voter.ts';
import { raftTiming } from '../../../../controller/raft/timing.ts';
import { nodeId, storageId } from '../../../../proto/model/ids.ts';
import { logIndex, term as makeTerm } from '../../../../proto/model/offset.ts';
import { formatEffect } from './format-effect.ts';

interface Disk {
  readonly hard: HardState;
  readonly log: LogView;
  readonly snapshot: RaftState['snapshot'];
}

interface CoreMember {
  readonly voter: Voter;
  state: RaftState;
  disk: Disk;
  isDown: boolean;
  /** The next write will be held until `flush` is called. */
  isSlow: boolean;
  /** While a write is held: the effects that wait for it, and the inputs queued behind it. */
  held: { readonly after: readonly Effect[]; readonly inputs: InputBody[] } | undefined;
}

const start = { index: logIndex(0), term: makeTerm(0) };

export class CoreCluster {
  readonly members = new Map<number, CoreMember>();
  /** Sent and not delivered, oldest first. */
  messages: Envelope[] = [];
  /** Transcript lines that the test has not consumed yet. */
  readonly output: string[] = [];
  /** Served reads that the test has not consumed yet. */
  readonly served: { readonly id: number; readonly index: number }[] = [];
  now = 0;
  /** Set to 1 to send one entry per message. */
  maxAppendBytes = 512 * 1024;
  #ids = 0;

  add(number: number, disk: Disk): void {
    const voter = voterOf(number);
    const state = this.#boot(voter, disk);
    this.members.set(number, { voter, state, disk, isDown: false, isSlow: false, held: undefined });
  }

  /** Bootstraps a quorum with the given node IDs as voters. */
  form(numbers: readonly number[]): void {
    const voters = numbers.map(voterOf);
    for (const number of numbers) this.add(number, diskWith([{ kind: 'config', voters }], [1]));
  }

  /** Replaces a member's log. `terms` lists the term of each entry after the first. */
  preset(number: number, terms: readonly number[], term: number): void {
    const member = this.#member(number);
    const first = member.disk.log.entryAt(logIndex(1))?.body ?? { kind: 'noop' };
    const bodies = terms.map((): EntryBody => ({ kind: 'noop' }));
    const disk = diskWith([first, ...bodies], [1, ...terms]);
    member.disk = { ...disk, hard: { ...disk.hard, term: makeTerm(term) } };
    member.state = this.#boot(member.voter, member.disk);
  }

  input(number: number, input: InputBody): void {
    const member = this.#member(number);
    if (member.isDown) return;
    if (member.held !== undefined) {
      member.held.inputs.push(input);
      return;
    }
    this.#step(number, member, input);
  }

  /** Advances time and fires the timer of every running member. */
  wait(ms: number): void {
    this.now += ms;
    for (const number of this.members.keys()) this.input(number, { kind: 'timer' });
  }

  /** Advances time past the election timeout, and fires only this member's timer. */
  timeout(number: number): void {
    const { state } = this.#member(number);
    this.now = Math.max(this.now + state.timing.electionMs, state.electionDueAt);
    this.input(number, { kind: 'timer' });
  }

  propose(number: number, text: string): void {
    this.input(number, { kind: 'propose', id: ++this.#ids, data: Buffer.from(text) });
  }

  /** Returns the id of the request. */
  request(number: number, input: (id: number) => InputBody): number {
    const id = ++this.#ids;
    this.input(number, input(id));
    return id;
  }

  /** Delivers matching messages, including those sent in response, until none is left. */
  deliver(matches: (from: number, to: number, message: Envelope) => boolean, limit = 1_000): void {
    for (let rounds = 0; rounds < limit; rounds++) {
      const at = this.messages.findIndex((message) => matches(...endpoints(message), message));
      const [message] = at < 0 ? [] : this.messages.splice(at, 1);
      if (message === undefined) return;
      this.input(nodeIdOf(message.to), { kind: 'message', message });
    }
    if (limit === 1_000) this.output.push('message delivery did not settle');
  }

  drop(matches: (from: number, to: number) => boolean): void {
    this.messages = this.messages.filter((message) => !matches(...endpoints(message)));
  }

  /** Holds the member's next write. */
  hold(number: number): void {
    this.#member(number).isSlow = true;
  }

  /** Completes the held write and runs everything that waited for it. */
  flush(number: number): void {
    const member = this.#member(number);
    const { held, state } = member;
    member.isSlow = false;
    member.held = undefined;
    if (held === undefined) return;
    member.disk = { hard: state.hard, log: state.log, snapshot: state.snapshot };
    this.#run(number, held.after);
    this.input(number, { kind: 'flushed', last: state.log.last });
    for (const input of held.inputs) this.input(number, input);
  }

  crash(number: number): void {
    const member = this.#member(number);
    member.isDown = true;
    member.isSlow = false;
    member.held = undefined;
    this.messages = this.messages.filter(({ from, to }) =>
      [from, to].every((id) => nodeIdOf(id) !== number),
    );
  }

  restart(number: number, damage?: HardState['damage']): void {
    this.restartUnseen(number, damage);
    for (const other of this.members.keys()) {
      if (other === number) continue;
      this.input(other, { kind: 'peer-lost', peer: this.#member(number).voter.id });
    }
  }

  /** Restarts a member before its peers notice that its stream closed. */
  restartUnseen(number: number, damage?: HardState['damage']): void {
    const member = this.#member(number);
    if (damage !== undefined) {
      const log = member.disk.log.truncateFrom(logIndex(damage.lostTo));
      member.disk = { ...member.disk, log, hard: { ...member.disk.hard, damage } };
    }
    member.isDown = false;
    member.state = this.#boot(member.voter, member.disk);
  }

  #step(number: number, member: CoreMember, input: InputBody): void {
    const [state, effects] = step(member.state, [{ ...input, now: this.now, random: 0.5 }]);
    member.state = state;
    const isWritten = effects.some(({ kind }) => writes.has(kind));
    const isEarly = (effect: Effect) => effect.kind === 'send' && effect.isBeforeFlush;
    this.#run(number, effects.filter(isEarly));
    const late = effects.filter((effect) => !isEarly(effect));
    if (!isWritten) {
      this.#run(number, late);
      return;
    }
    if (member.isSlow) {
      member.held = { after: late, inputs: [] };
      return;
    }
    member.disk = { hard: state.hard, log: state.log, snapshot: state.snapshot };
    this.#run(number, late);
    const { last } = state.log;
    if (last.index > state.flushedIndex) this.input(number, { kind: 'flushed', last });
  }

  #run(number: number, effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (effect.kind === 'send') this.messages.push(effect.message);
      if (effect.kind === 'read-ready')
        this.served.push(...effect.ids.map((id) => ({ id, index: effect.index })));
      const line = formatEffect(effect);
      if (line !== undefined) this.output.push(`${number} ${line}`);
    }
  }

  #boot(voter: Voter, { hard, log, snapshot }: Disk): RaftState {
    return createMember({
      self: voter.id,
      timing: {
        ...raftTiming(1_000),
        maxAppendBytes: this.maxAppendBytes,
        trailingBytes: 0,
        chunkBytes: 8,
      },
      hard,
      snapshot,
      base: log.base,
      entries:
        log.lastIndex > log.base.index
          ? log.between(logIndex(log.base.index + 1), log.lastIndex)
          : [],
      now: this.now,
      random: 0.5,
    });
  }

  #member(number: number): CoreMember {
    const member = this.members.get(number);
    if (member === undefined) throw new Error(`the cluster has no member ${number}`);
    return member;
  }
}

const writes: ReadonlySet<Effect['kind']> = new Set([
  'persist-hard-state',
  'append',
  'truncate',
  'save-snapshot',
  'install-snapshot',
]);

export function voterOf(number: number): Voter {
  const storage = storageId(`00000000-0000-4000-8000-${String(number).padStart(12, '0')}`);
  const node = nodeId(number);
  return { id: voterId(node, storage), nodeId: node, storageId: storage, host: 'h', port: 1 };
}

/** Builds a disk that holds these entries. */
export function diskWith(bodies: readonly EntryBody[], terms: readonly number[]): Disk {
  const entries = bodies.map(
    (body, at): LogEntry => ({ index: logIndex(at + 1), term: makeTerm(terms[at] ?? 1), body }),
  );
  const term = makeTerm(terms.at(-1) ?? 0);
  return {
    hard: { term, vote: undefined, damage: undefined },
    log: LogView.from(start, entries),
    snapshot: undefined,
  };
}

function endpoints({ from, to }: Envelope): [number, number] {
  return [nodeIdOf(from), nodeIdOf(to)];
}
