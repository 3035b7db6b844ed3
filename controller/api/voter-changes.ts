/**
 * Serves the admin requests that change the voters (rule one-voter-change-at-a-time) or transfer quorum leadership.
 *
 * The Raft configuration is the source of truth. The active controller copies it into the metadata,
 * where brokers read it, whenever the two differ. A crash between the two steps is therefore
 * repaired by the next controller.
 *
 * A voter's identity includes its storage ID (rule voter-includes-storage-id). That ID is fetched from the node being
 * added, over a peer link whose handshake has verified the cluster ID.
 */
import {
  adminService,
  type ChangeVoterRequest,
  type TransferControllerRequest,
} from '../../proto/generated/highwater/v1/admin.ts';
import { controlMethods } from '../../proto/link/methods.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import type { Voter as MetadataVoter } from '../../proto/metadata/records.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId, StorageId } from '../../proto/model/ids.ts';
import { formatHostPort, parseHostPort } from '../../proto/model/network/host-port.ts';
import type { Revision } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { waitUntil } from '../../proto/runtime/wait-until.ts';
import { type Voter, voterId } from '../raft/core/voter.ts';
import type { Quorum } from '../raft/quorum.ts';
import type { QuorumStatus } from '../raft/status.ts';
import { decideVoters } from '../state/core/cluster.ts';
import {
  findAppliedRequest,
  type Outcome,
  validateRequestId,
  withRequestRecord,
} from '../state/core/decision.ts';
import { type DecisionQueue, notActiveError } from '../state/decision-queue.ts';
import type { QuorumHandlers } from './admin-requests.ts';
import { callController } from './connections.ts';

export interface VoterChangesOptions {
  readonly self: { readonly nodeId: NodeId; readonly storageId: StorageId };
  /** The voters listed in this node's `quorum` setting. */
  readonly configuredVoters: readonly PeerAddress[];
  readonly quorum: Quorum;
  readonly queue: DecisionQueue;
  /** The image as this controller has applied it. */
  readonly image: () => MetadataImage;
  readonly endpoint: LinkEndpoint;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * How long to wait for a new voter, a transfer target or the remaining voters to respond. It has
 * room for a new TLS connection and a call at a round trip of 400 ms. A retry finds the link open.
 */
const responseTimeoutMs = 2_000;
const pollMs = 20;

export class VoterChanges {
  readonly calls: QuorumHandlers;
  readonly #options: VoterChangesOptions;
  /** Changes in progress by request ID, so that a retry joins the running attempt. */
  readonly #running = new Map<string, Promise<Revision>>();
  #published: { readonly voters: unknown; readonly learner: unknown } | undefined;

  constructor(options: VoterChangesOptions) {
    this.#options = options;
    const { changeVoter, transferController } = adminService;
    this.calls = new Map([
      [
        changeVoter.path,
        async (bytes: Buffer) => {
          const request = changeVoter.request.decode(bytes);
          const committed = await this.#startOrJoin(request);
          return Buffer.concat(changeVoter.response.encode({ revision: committed }));
        },
      ],
      [
        transferController.path,
        async (bytes: Buffer) => {
          const response = await this.#transfer(transferController.request.decode(bytes));
          return Buffer.concat(transferController.response.encode(response));
        },
      ],
    ]);
    options.quorum.watch((status) => this.#publishVoters(status));
  }

  #startOrJoin(request: ChangeVoterRequest): Promise<Revision> {
    const { requestId } = request;
    const start = () => this.#change(request).finally(() => this.#running.delete(requestId));
    return this.#running.getOrInsertComputed(requestId, start);
  }

  async #change(request: ChangeVoterRequest): Promise<Revision> {
    const { quorum, queue, image } = this.#options;
    const before = findAppliedRequest(image(), request.requestId);
    if (before !== undefined) return before.revision;
    if (!quorum.status.isActive) throw notActiveError();
    // Validate the ID now. By the time it is recorded, the voters have already changed.
    const rejection = validateRequestId(request.requestId);
    if (rejection !== undefined) throw new HighwaterError(rejection.code, rejection.message);
    if (request.remove) await this.#remove(request.nodeId);
    else if (request.replace === true) await this.#replace(request);
    else await quorum.addVoter(await this.#resolveVoter(request));
    try {
      const recorded = await queue.decideForClient((current) =>
        this.#recordChange(current, request),
      );
      return recorded.revision;
    } catch (cause) {
      // For example, this controller removed itself. A plain rejection would imply no change.
      const text =
        'the voter set was changed, but the change is not yet recorded in the cluster metadata';
      throw new HighwaterError('OUTCOME_UNKNOWN', text, { cause });
    }
  }

  /**
   * Swaps a dead voter for the node that now has its ID. Nothing changes unless that node responds.
   * The removal comes first, because adding would raise the majority while a voter is missing. A
   * retry after a failure in between finds only the addition left to do.
   */
  async #replace(request: ChangeVoterRequest): Promise<void> {
    const { quorum, clock } = this.#options;
    const successor = await this.#resolveVoter(request);
    const { voters, lastContactAt } = quorum.status;
    const old = voters.find(({ nodeId, id }) => nodeId === successor.nodeId && id !== successor.id);
    if (old !== undefined) {
      if (clock.now() - (lastContactAt.get(old.id) ?? -Infinity) < responseTimeoutMs)
        throw new HighwaterError(
          'INVALID_VOTERS',
          `the old voter ${old.nodeId} at ${formatHostPort(old)} was alive less than ${responseTimeoutMs} ms ago; stop it before replacing it`,
        );
      await this.#remove(old.nodeId);
    }
    await quorum.addVoter(successor);
  }

  /**
   * Removes a voter, or does nothing if it is already gone. The new configuration takes effect when
   * appended, so a majority of it must be alive. Otherwise it could never commit or elect a leader.
   */
  async #remove(nodeId: NodeId): Promise<void> {
    const { quorum } = this.#options;
    const { voters, learner } = quorum.status;
    if (learner?.nodeId === nodeId)
      throw new HighwaterError(
        'INVALID_VOTERS',
        `node ${nodeId} is being added as a voter; wait for that to finish before removing it`,
      );
    const voter = voters.find((member) => member.nodeId === nodeId);
    if (voter === undefined) return;
    const remaining = voters.filter((member) => member !== voter);
    const majority = remaining.length === 0 ? 0 : Math.floor(remaining.length / 2) + 1;
    await this.#requireResponses(
      remaining,
      majority,
      `removing node ${nodeId} would leave the quorum without a live majority`,
    );
    await quorum.removeVoter(voter.id);
  }

  /** Waits for a fresh response from `minimum` of `voters`, or throws an error citing `failure`. */
  async #requireResponses(
    voters: readonly Voter[],
    minimum: number,
    failure: string,
  ): Promise<void> {
    const { quorum, clock, self } = this.#options;
    const startMs = clock.now();
    // Force a heartbeat round, since the next regular one may come after the timeout. Lost
    // leadership is detected below.
    quorum.readIndex().catch(() => undefined);
    let silent = voters;
    const haveResponded = (): boolean => {
      const { isActive, lastContactAt } = quorum.status;
      if (!isActive) throw notActiveError();
      silent = voters.filter(
        ({ id, nodeId }) => nodeId !== self.nodeId && (lastContactAt.get(id) ?? 0) <= startMs,
      );
      return voters.length - silent.length >= minimum;
    };
    if (await waitUntil(haveResponded, { clock, deadlineMs: startMs + responseTimeoutMs, pollMs }))
      return;
    const nodes = silent.map(({ nodeId }) => nodeId).join(', ');
    throw new HighwaterError('INVALID_VOTERS', `${failure}: no response from node ${nodes}`, {
      details: { unresponsive: nodes },
    });
  }

  #recordChange(image: MetadataImage, request: ChangeVoterRequest): Outcome<undefined> {
    const { voters, learner } = this.#options.quorum.status;
    const outcome = decideVoters(
      image,
      toMetadataVoters(voters, learner),
      'requested by an operator',
    );
    // Record the request ID even if the new voter set has already been published.
    return withRequestRecord(outcome, request.requestId, Buffer.alloc(0), true);
  }

  /** Resolves the address and storage ID of the node to add. */
  async #resolveVoter({ nodeId, address }: ChangeVoterRequest): Promise<Voter> {
    const to = address === '' ? this.#registeredAddress(nodeId) : parseAddress(nodeId, address);
    const isSelf = nodeId === this.#options.self.nodeId;
    const storageId = isSelf ? this.#verifyOwnAddress(to) : await this.#fetchStorageId(to);
    return { id: voterId(nodeId, storageId), storageId, ...to };
  }

  #registeredAddress(nodeId: NodeId): PeerAddress {
    const broker = this.#options.image().brokers.get(nodeId);
    if (broker === undefined)
      throw new HighwaterError(
        'INVALID_VOTERS',
        `node ${nodeId} is not registered as a broker; specify its peer address as host:port`,
        { details: { nodeId } },
      );
    return { nodeId, host: broker.peerHost, port: broker.peerPort };
  }

  /**
   * A node cannot dial itself, so it accepts only an address already known to be its own. A wrong
   * one would make the active controller unreachable.
   */
  #verifyOwnAddress(to: PeerAddress): StorageId {
    const { self, configuredVoters, quorum, image } = this.#options;
    const asBroker = image().brokers.has(to.nodeId) ? [this.#registeredAddress(to.nodeId)] : [];
    const known = [...configuredVoters, ...quorum.status.voters, ...asBroker];
    if (
      known.some(
        (member) => member.nodeId === to.nodeId && formatHostPort(member) === formatHostPort(to),
      )
    )
      return self.storageId;
    throw new HighwaterError(
      'INVALID_VOTERS',
      `node ${to.nodeId} is the active controller and cannot verify ${formatHostPort(to)} as its own address; add the address to its quorum setting, or transfer leadership to another voter first`,
      { details: { ...to } },
    );
  }

  async #fetchStorageId(to: PeerAddress): Promise<StorageId> {
    const request = { ...this.#options.self, formation: undefined };
    try {
      const response = await callController(
        this.#options,
        { to, timeoutMs: responseTimeoutMs },
        controlMethods.discover,
        request,
      );
      return response.storageId;
    } catch (cause) {
      throw new HighwaterError(
        'INVALID_VOTERS',
        `node ${to.nodeId} at ${formatHostPort(to)} did not respond as a controller of this cluster; check the address and that the node runs the controller role`,
        { cause, details: { ...to } },
      );
    }
  }

  async #transfer({ nodeId }: TransferControllerRequest): Promise<{
    nodeId: NodeId;
    revision: Revision;
  }> {
    const { quorum, image } = this.#options;
    const { isActive, voters } = quorum.status;
    if (!isActive) throw notActiveError();
    // A transfer blocks all metadata changes, so check first that the target is alive.
    const successor = voters.filter((member) => member.nodeId === nodeId);
    await this.#requireResponses(
      successor,
      successor.length,
      `cannot transfer quorum leadership to node ${nodeId}`,
    );
    await quorum.transferTo(nodeId);
    return { nodeId, revision: image().revision };
  }

  /** Copies the Raft voter set into the metadata when it changes. */
  #publishVoters({ isActive, voters, learner }: QuorumStatus): void {
    if (!isActive) {
      this.#published = undefined;
      return;
    }
    if (this.#published?.voters === voters && this.#published.learner === learner) return;
    this.#published = { voters, learner };
    const { queue, logger } = this.#options;
    const recorded = toMetadataVoters(voters, learner);
    queue
      .decide((image) => decideVoters(image, recorded, 'the Raft voter set changed'))
      .catch((caught: unknown) => {
        this.#published = undefined;
        const { code, message } = HighwaterError.from(caught);
        const text =
          'Failed to record the voter set in the metadata; will retry on the next quorum update.';
        logger.warn('voters-not-recorded', text, { code, message });
      });
  }
}

function toMetadataVoters(voters: readonly Voter[], learner: Voter | undefined): MetadataVoter[] {
  const recorded = voters.map((voter) => toMetadataVoter(voter, false));
  return learner === undefined ? recorded : [...recorded, toMetadataVoter(learner, true)];
}

function toMetadataVoter(
  { nodeId, storageId, host, port }: Voter,
  isLearner: boolean,
): MetadataVoter {
  return { nodeId, storageId, host, port, isLearner };
}

function parseAddress(nodeId: NodeId, text: string): PeerAddress {
  if (nodeId === 0)
    throw new HighwaterError('INVALID_REQUEST', 'invalid node ID 0: node IDs start at 1');
  const { host = '', port = 0 } = parseHostPort(text) ?? {};
  if (host === '' || host.length > 255 || port === 0)
    throw new HighwaterError(
      'INVALID_REQUEST',
      `invalid address ${JSON.stringify(text)}: expected host:port with a port from 1 to 65535`,
    );
  return { nodeId, host, port };
}
