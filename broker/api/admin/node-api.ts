/** Authorizes requests about the process of a broker or controller: its diagnostics and its log level. */
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Clock, responseDeadline } from '../../../proto/runtime/clock.ts';
import type { NodeAgent } from '../../cluster/node-agent.ts';
import type { Admission } from '../admission.ts';
import type { RequestContext } from '../request.ts';

interface NodeApiOptions {
  readonly admission: Admission;
  readonly agent: NodeAgent;
  readonly clock: Clock;
}

const cluster = { kind: 'cluster' } as const;
/** The resources whose names appear in metrics. */
const namedTypes = ['topic', 'group', 'transactional-id', 'lock'] as const;
/** Limits a call to another node, which takes at most four round trips. */
const maxRelayMs = 10_000;

export class NodeApi {
  readonly #options: NodeApiOptions;

  constructor(options: NodeApiOptions) {
    this.#options = options;
  }

  async describe(context: RequestContext, request: Parameters<NodeAgent['describe']>[0]) {
    const { admission, agent } = this.#options;
    admission.authorize(context, 'describe', cluster);
    if (request.withSettings) admission.authorize(context, 'describe-configs', cluster);
    // The node that renders the metrics does not know the caller, so it shows all names or none.
    const hideNames =
      request.hideNames ||
      !namedTypes.every((type) => admission.allowsAll(context, 'describe', type));
    const node = await agent.describe({ ...request, hideNames }, this.#timeoutMs(context));
    return {
      ...node,
      events: node.events.filter((event) => admission.maySeeEvent(context, event)),
    };
  }

  async logLevel(context: RequestContext, nodeId: NodeId): Promise<string> {
    const { admission, agent } = this.#options;
    admission.authorize(context, 'describe-configs', cluster);
    const request = { nodeId, withSettings: false, withMetrics: false, hideNames: true };
    return (await agent.describe(request, this.#timeoutMs(context))).logLevel;
  }

  async setLogLevel(context: RequestContext, request: Parameters<NodeAgent['setLogLevel']>[0]) {
    const { admission, agent } = this.#options;
    admission.authorize(context, 'alter-configs', cluster);
    return admission.audited(context, 'setLogLevel', request, () =>
      agent.setLogLevel(request, this.#timeoutMs(context)),
    );
  }

  #timeoutMs(context: RequestContext): number {
    const { clock } = this.#options;
    return Math.max(
      1,
      Math.min(maxRelayMs, Math.floor(responseDeadline(context, clock) - clock.now())),
    );
  }
}
