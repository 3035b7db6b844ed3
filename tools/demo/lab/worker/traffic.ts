/** Taps the lab's connections, and records when each message leaves, and when it arrives or is lost. */
import type { Party } from '../../../console/lesson-messages.ts';
import type { Tap } from '../../../testing/virtual/link/memory-connection.ts';
import type { MemoryNetwork } from '../../../testing/virtual/link/memory-network.ts';
import type { MemoryRpcNetwork } from '../../../testing/virtual/rpc/memory-rpc-network.ts';
import { capitalize } from '../../recorder/wording.ts';
import type { Journal } from './journal.ts';
import type { LabLinks } from './links.ts';
import { type Content, nameOfParty, PeerReader, readClientMessage } from './wire-reader.ts';

export class Traffic {
  showsHeartbeats = false;
  readonly #journal: Journal;
  readonly #links: LabLinks;
  /** Heartbeats count down, so that showing them changes no other ID. */
  readonly #lastIds = { heartbeat: 0, other: 0 };

  constructor(journal: Journal, links: LabLinks) {
    this.#journal = journal;
    this.#links = links;
  }

  tap(peers: MemoryNetwork, calls: MemoryRpcNetwork): void {
    peers.tap = (dialler, target) => {
      const reader = new PeerReader(dialler, target);
      return [
        (bytes) => this.#depart(dialler, target, reader.read(dialler, bytes)),
        (bytes) => this.#depart(target, dialler, reader.read(target, bytes)),
      ];
    };
    calls.tap = (lane) => {
      const [from, to] = [lane.from, lane.to].map((name) =>
        this.#links.partyOf(this.#links.hostNamed(name)),
      );
      return (bytes) => {
        if (from === undefined || to === undefined) return undefined;
        const content = readClientMessage(lane, to, bytes);
        return content && this.#depart(from, to, [content]);
      };
    };
  }

  #depart(from: Party, to: Party, contents: readonly Content[]): ReturnType<Tap> {
    const journal = this.#journal;
    const shown = contents.filter(({ type }) => type !== 'heartbeat' || this.showsHeartbeats);
    if (shown.length === 0 || !journal.hasBegun) return undefined;
    const atMs = journal.elapsedMs;
    const dueMs = Math.round((atMs + this.#links.delayMs(from, to)) * 1_000) / 1_000;
    const adderOf = (id: number) => (id < 0 ? 'addUntraced' : 'add');
    const ids = shown.map((content) => {
      const id = content.type === 'heartbeat' ? --this.#lastIds.heartbeat : ++this.#lastIds.other;
      const text = `${capitalize(nameOfParty(from))} ${content.text}`;
      journal[adderOf(id)]({ kind: 'message', atMs, id, from, to, ...content, text, dueMs });
      return id;
    });
    return (hasArrived) => {
      for (const id of ids)
        journal[adderOf(id)]({
          kind: 'arrival',
          atMs: journal.elapsedMs,
          id,
          isDropped: !hasArrived,
        });
    };
  }
}
