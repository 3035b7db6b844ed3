/** Reports how far each node has followed the metadata log. No decision depends on it. */
import type {
  HeartbeatRequest,
  NodeProgress,
  QuorumProgress,
} from '../../proto/generated/highwater/peer/v1/control.ts';
import type { BrokerImage, MetadataImage } from '../../proto/metadata/image.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Voter } from '../raft/core/voter.ts';
import type { QuorumStatus } from '../raft/status.ts';

export class QuorumProgressTracker {
  readonly #clock: Clock;
  readonly #heartbeats = new Map<NodeId, { readonly index: number; readonly atMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Brokers are not members of the quorum, so only their heartbeats tell their position. */
  onHeartbeat({ nodeId, revision }: HeartbeatRequest): void {
    this.#heartbeats.set(nodeId, { index: revision, atMs: this.#clock.now() });
  }

  /** Returns undefined unless this is the active controller. */
  describe(status: QuorumStatus, image: MetadataImage): QuorumProgress | undefined {
    const { leader, term, commitIndex, voters, learner, now } = status;
    if (!status.isActive || leader === undefined) return undefined;
    const wallMs = this.#clock.wall();
    const toWall = (atMs = now) => Math.max(0, Math.floor(wallMs - Math.max(0, now - atMs)));
    const member = ({ id, nodeId, storageId }: Voter): NodeProgress => {
      const index =
        nodeId === leader ? commitIndex : Math.min(commitIndex, status.progress.get(id) ?? 0);
      if (index === 0) return { nodeId, storageId };
      return { nodeId, storageId, index, contactAtMs: toWall(status.lastContactAt.get(id)) };
    };
    const broker = ({ nodeId, storageId }: BrokerImage): NodeProgress => {
      const last = this.#heartbeats.get(nodeId);
      if (last === undefined) return { nodeId, storageId };
      // Entries that change no metadata are not sent to brokers.
      const index = last.index >= image.revision ? commitIndex : last.index;
      return { nodeId, storageId, index, contactAtMs: toWall(last.atMs) };
    };
    const learners = learner === undefined ? [] : [learner];
    const members = new Set([...voters, ...learners].map(({ nodeId }) => nodeId));
    const brokers = image.brokers.values().filter(({ nodeId }) => !members.has(nodeId));
    const observers = [...learners.map(member), ...brokers.map(broker)];
    return { leader, term, commitIndex, voters: voters.map(member), observers };
  }
}
