/**
 * The voters as operators change them: one at a time, through the quorum (rule B4.7), and then noted
 * in the metadata, where brokers find whom to follow.
 *
 * The quorum's own configuration is the truth; the note follows it, whoever changed it. It is written
 * by the active controller whenever the two differ, so a controller that dies between the change and
 * the note leaves nothing undone.
 *
 * A voter is a node with its storage (rule B4.9): the storage of an added one is asked of the node
 * itself, over a link whose hello has checked the cluster.
 */
import {
  adminService,
  type ChangeVoterRequest,
  type TransferControllerRequest,
} from '../proto/generated/highwater/v1/admin.ts';
import { controlMethods } from '../proto/link/control-methods.ts';
import type { MetadataImage } from '../proto/metadata/image.ts';
import type { Voter as NotedVoter } from '../proto/metadata/records.ts';
import { HighwaterError } from '../proto/model/errors.ts';
import { formatHostPort, parseHostPort } from '../proto/model/host-port.ts';
import type { NodeId, StorageId } from '../proto/model/ids.ts';
import type { Revision } from '../proto/model/offset.ts';
import type { Clock } from '../proto/runtime/clock.ts';
import type { LinkEndpoint, PeerAddress } from '../proto/runtime/link.ts';
import type { Logger } from '../proto/runtime/logger.ts';
import { askController } from './ask-controller.ts';
import { type DecisionQueue, notActive } from './decision-queue.ts';
import { type Voter, voterId } from './raft/core/voter.ts';
import type { Quorum } from './raft/driver.ts';
import type { QuorumStatus } from './raft/status.ts';
import { decideVoters } from './state/core/cluster-facts.ts';
import type { Outcome } from './state/core/decision.ts';
import { rememberedAnswer, remembering, requestIdRefusal } from './state/core/requests.ts';

export interface VoterChangesOptions {
  readonly self: { readonly nodeId: NodeId; readonly storageId: StorageId };
  /** The voters by this node's `quorum` setting. */
  readonly configuredVoters: readonly PeerAddress[];
  readonly quorum: Quorum;
  readonly queue: DecisionQueue;
  /** The image as this controller has applied it. */
  readonly image: () => MetadataImage;
  readonly endpoint: LinkEndpoint;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** What a node that is to be added, and those who stay when another goes, have to answer within. */
const meetMs = 2_000;
/** Between two looks at who has answered. */
const lookMs = 20;

export class VoterChanges {
  /** By the path of the RPC: changes that the quorum makes itself. */
  readonly calls: ReadonlyMap<string, (request: Buffer) => Promise<Buffer>>;
  readonly #options: VoterChangesOptions;
  /** Changes under way by request id: a retry joins the one that runs. */
  readonly #running = new Map<string, Promise<Revision>>();
  #noted: { readonly voters: unknown; readonly learner: unknown } | undefined;

  constructor(options: VoterChangesOptions) {
    this.#options = options;
    const { changeVoter, transferController } = adminService;
    this.calls = new Map([
      [
        changeVoter.path,
        async (bytes: Buffer) => {
          const request = changeVoter.request.decode(bytes);
          const committed = await this.#joined(request);
          return Buffer.concat(changeVoter.response.encode({ revision: committed }));
        },
      ],
      [
        transferController.path,
        async (bytes: Buffer) => {
          const answer = await this.#transfer(transferController.request.decode(bytes));
          return Buffer.concat(transferController.response.encode(answer));
        },
      ],
    ]);
    options.quorum.watch((status) => this.#follow(status));
  }

  #joined(request: ChangeVoterRequest): Promise<Revision> {
    const { requestId } = request;
    const running = this.#running.get(requestId);
    if (running !== undefined) return running;
    const change = this.#change(request).finally(() => this.#running.delete(requestId));
    this.#running.set(requestId, change);
    return change;
  }

  async #change(request: ChangeVoterRequest): Promise<Revision> {
    const { quorum, queue, image } = this.#options;
    const before = rememberedAnswer(image(), request.requestId);
    if (before !== undefined) return before.revision;
    if (!quorum.status.isActive) throw notActive();
    // Where the id is remembered it is too late for a refusal.
    const refusal = requestIdRefusal(request.requestId);
    if (refusal !== undefined) throw new HighwaterError(refusal.code, refusal.message);
    if (request.remove) await this.#remove(request.nodeId);
    else await quorum.addVoter(await this.#voterAt(request));
    try {
      const noted = await queue.decideForClient((present) => this.#remembered(present, request));
      return noted.revision;
    } catch (cause) {
      // As where this controller has removed itself. A refusal would say that nothing was changed.
      const text = 'the quorum has changed its voters, and that is not noted in the metadata yet';
      throw new HighwaterError('OUTCOME_UNKNOWN', text, { cause });
    }
  }

  /**
   * Whoever votes no more is removed: a retry finds it done. The configuration of those who stay counts once it
   * is appended: without a majority of them it would never be committed, and nobody could lead any more.
   */
  async #remove(nodeId: NodeId): Promise<void> {
    const { quorum } = this.#options;
    const { voters, learner } = quorum.status;
    if (learner?.nodeId === nodeId)
      throw new HighwaterError(
        'INVALID_VOTERS',
        `node ${nodeId} is being added: it can be removed once it votes`,
      );
    const voter = voters.find((one) => one.nodeId === nodeId);
    if (voter === undefined) return;
    const left = voters.filter((one) => one !== voter);
    const majority = left.length === 0 ? 0 : Math.floor(left.length / 2) + 1;
    await this.#answers(left, majority, `without node ${nodeId} no majority would be left`);
    await quorum.removeVoter(voter.id);
  }

  /** Resolves once so many of these have answered this leader anew; rejects if that takes too long. */
  async #answers(asked: readonly Voter[], least: number, otherwise: string): Promise<void> {
    const { quorum, clock, self } = this.#options;
    const sinceMs = clock.now();
    // The next heartbeat may be further off than the wait is long. A lead that ends is seen below.
    quorum.readIndex().catch(() => undefined);
    for (;;) {
      const { isActive, lastContactAt: heardAt } = quorum.status;
      if (!isActive) throw notActive();
      const silent = asked.filter(
        ({ id, nodeId }) => nodeId !== self.nodeId && (heardAt.get(id) ?? 0) <= sinceMs,
      );
      if (asked.length - silent.length >= least) return;
      if (clock.now() - sinceMs >= meetMs) {
        const nodes = silent.map(({ nodeId }) => nodeId).join(', ');
        throw new HighwaterError('INVALID_VOTERS', `${otherwise}: no answer from ${nodes}`, {
          facts: { silent: nodes },
        });
      }
      await new Promise<void>((resolve) => void clock.after(lookMs, resolve));
    }
  }

  #remembered(image: MetadataImage, request: ChangeVoterRequest): Outcome<undefined> {
    const { voters, learner } = this.#options.quorum.status;
    const outcome = decideVoters(image, notedVoters(voters, learner), 'asked for');
    // The quorum has made the change, and its new voters may be noted already.
    return remembering(outcome, request.requestId, Buffer.alloc(0), true);
  }

  /** The voter to add: its storage comes from the node itself. */
  async #voterAt({ nodeId, address }: ChangeVoterRequest): Promise<Voter> {
    const to = address === '' ? this.#registered(nodeId) : readAddress(nodeId, address);
    const isSelf = nodeId === this.#options.self.nodeId;
    const storageId = isSelf ? this.#ownAt(to) : await this.#meet(to);
    return { id: voterId(nodeId, storageId), storageId, ...to };
  }

  #registered(nodeId: NodeId): PeerAddress {
    const broker = this.#options.image().brokers.get(nodeId);
    if (broker === undefined)
      throw new HighwaterError(
        'INVALID_VOTERS',
        `node ${nodeId} is not registered as a broker: say where it listens for its peers, as host:port`,
        { facts: { nodeId } },
      );
    return { nodeId, host: broker.peerHost, port: broker.peerPort };
  }

  /** A node cannot dial itself. Under a wrong address nobody would find the active controller any more. */
  #ownAt(to: PeerAddress): StorageId {
    const { self, configuredVoters: named, quorum, image } = this.#options;
    const asBroker = image().brokers.has(to.nodeId) ? [this.#registered(to.nodeId)] : [];
    const known = [...named, ...quorum.status.voters, ...asBroker];
    if (known.some((one) => one.nodeId === to.nodeId && formatHostPort(one) === formatHostPort(to)))
      return self.storageId;
    throw new HighwaterError(
      'INVALID_VOTERS',
      `node ${to.nodeId} is the active controller, and does not know ${formatHostPort(to)} as its own address: put it into its quorum setting, or let another voter take over first`,
      { facts: { ...to } },
    );
  }

  async #meet(to: PeerAddress): Promise<StorageId> {
    const question = { ...this.#options.self, formation: undefined };
    try {
      const answer = await askController(
        this.#options,
        { to, deadlineMs: meetMs },
        controlMethods.meet,
        question,
      );
      return answer.storageId;
    } catch (cause) {
      throw new HighwaterError(
        'INVALID_VOTERS',
        `node ${to.nodeId} at ${formatHostPort(to)} does not answer as a controller of this cluster`,
        { cause, facts: { ...to } },
      );
    }
  }

  async #transfer({ nodeId }: TransferControllerRequest): Promise<{
    nodeId: NodeId;
    revision: Revision;
  }> {
    const { quorum, image } = this.#options;
    const { isActive, voters } = quorum.status;
    if (!isActive) throw notActive();
    // While it is handed over nothing is decided: a successor that is gone is not waited for.
    const successor = voters.filter((one) => one.nodeId === nodeId);
    await this.#answers(successor, successor.length, `node ${nodeId} cannot take over`);
    await quorum.transferTo(nodeId);
    return { nodeId, revision: image().revision };
  }

  /** Notes what the quorum has become. */
  #follow({ isActive, voters, learner }: QuorumStatus): void {
    if (!isActive) {
      this.#noted = undefined;
      return;
    }
    if (this.#noted?.voters === voters && this.#noted.learner === learner) return;
    this.#noted = { voters, learner };
    const { queue, logger } = this.#options;
    const noted = notedVoters(voters, learner);
    queue
      .decide((image) => decideVoters(image, noted, 'the quorum changed'))
      .catch((caught: unknown) => {
        this.#noted = undefined;
        const { code, message } = HighwaterError.from(caught);
        const text = 'The voters were not noted; the next change of the quorum notes them.';
        logger.warn('voters-not-noted', text, { code, message });
      });
  }
}

function notedVoters(voters: readonly Voter[], learner: Voter | undefined): NotedVoter[] {
  const noted = voters.map((voter) => noteOf(voter, false));
  return learner === undefined ? noted : [...noted, noteOf(learner, true)];
}

function noteOf({ nodeId, storageId, host, port }: Voter, isLearner: boolean): NotedVoter {
  return { nodeId, storageId, host, port, isLearner };
}

function readAddress(nodeId: NodeId, text: string): PeerAddress {
  if (nodeId === 0)
    throw new HighwaterError('INVALID_REQUEST', 'node 0: expected a node id from 1');
  const { host = '', port = 0 } = parseHostPort(text) ?? {};
  if (host === '' || host.length > 255 || port === 0)
    throw new HighwaterError(
      'INVALID_REQUEST',
      `address ${JSON.stringify(text)}: expected host:port with a port from 1 to 65535`,
    );
  return { nodeId, host, port };
}
