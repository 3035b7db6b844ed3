/**
 * This broker's registration in the committed metadata: from where on it is there, and whether it still
 * is. It is not after `cluster remove`, nor where it was made in a history that was lost with the quorum.
 *
 * The metadata alone decides: a controller that refuses a heartbeat may only know less. The process goes
 * on, because its controller may still vote, and because whoever keeps processes running would start it
 * again, and it would register anew.
 */
import type { MetadataImage } from '../../proto/metadata/image.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { BrokerEpoch, Revision } from '../../proto/model/offset.ts';
import type { Logger } from '../../proto/runtime/logger.ts';

const whatToDo = 'stop it, or start it again to register it anew';

export class OwnRegistration {
  readonly #nodeId: NodeId;
  readonly #logger: Logger;
  #madeAt: Revision | undefined;
  #isGone = false;

  constructor(nodeId: NodeId, logger: Logger) {
    this.#nodeId = nodeId;
    this.#logger = logger;
  }

  /** Why the broker serves no longer. */
  get fault(): string | undefined {
    return this.#isGone ? `the cluster does not know this broker any more: ${whatToDo}` : undefined;
  }

  made(brokerEpoch: BrokerEpoch, revision: Revision): void {
    this.#madeAt = revision;
    const fields = { brokerEpoch, revision };
    this.#logger.info('broker-registered', 'Registered with the controllers.', fields);
  }

  /** True if the image is from the registration on. */
  isIn({ revision }: MetadataImage): boolean {
    return this.#madeAt !== undefined && this.#madeAt <= revision;
  }

  follow(image: MetadataImage): void {
    if (this.#isGone || !this.isIn(image) || image.brokers.has(this.#nodeId)) return;
    this.#isGone = true;
    const text = `The cluster does not know this broker any more. It was removed, or its registration was lost with the quorum: ${whatToDo}.`;
    this.#logger.error('broker-unknown', text, { revision: image.revision });
  }
}
