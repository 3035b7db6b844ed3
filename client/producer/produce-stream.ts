/** One stream of writes to a broker, from its first message to its end. */
import {
  type ProduceRequest,
  type ProduceResponse,
  produceService,
} from '../../proto/generated/highwater/v1/produce.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import type { RpcChannel, RpcStream, RpcStreamHandlers } from '../../proto/runtime/rpc.ts';
import type { SharedChannel } from '../connection/connection-pool.ts';
import type { LivenessMonitor } from '../connection/liveness.ts';
import { isDenial } from '../errors.ts';

/** Costs one small question of the metadata each time. */
const doubtEveryMs = 1_000;

interface ProduceHandlers extends RpcStreamHandlers<ProduceResponse> {
  /** The caller was not let in, and had sent something at level `none`. */
  readonly onDenied: (error: HighwaterError) => void;
}

export class ProduceStream {
  readonly channel: RpcChannel;
  readonly #shared: SharedChannel;
  readonly #stream: RpcStream<ProduceRequest>;
  /** It has carried something at level `none`: no answer says that this has arrived. */
  #isUnconfirmed = false;
  #doubtedMs = Number.NEGATIVE_INFINITY;
  #onFinished: (() => void) | undefined;

  /** `onClose` is not told of an end that `finish` has asked for: the channel is in no doubt. */
  constructor(shared: SharedChannel, { onDenied, ...handlers }: ProduceHandlers) {
    this.channel = shared.channel;
    this.#shared = shared;
    const onClose: typeof handlers.onClose = (error) => {
      if (this.#isUnconfirmed && error !== undefined && isDenial(error)) onDenied(error);
      if (this.#onFinished === undefined) handlers.onClose(error);
      else this.#onFinished();
    };
    this.#stream = shared.stream(produceService.produceStream, { ...handlers, onClose });
  }

  /** False: there is no room for more until `onDrain`. */
  send(request: ProduceRequest): boolean {
    if (request.acks === 'none') this.#isUnconfirmed = true;
    return this.#stream.send(request);
  }

  /** True from time to time once it carries what nobody answers: no silence would show that its broker hangs. */
  takeDoubt(nowMs: number): boolean {
    if (!this.#isUnconfirmed || nowMs - this.#doubtedMs < doubtEveryMs) return false;
    this.#doubtedMs = nowMs;
    return true;
  }

  /** A connection that brings answers to other producers is only busy: its end would have all of them send again. */
  async isLost(silence: LivenessMonitor, nowMs: number): Promise<boolean> {
    const heardBefore = this.#shared.messagesReceived;
    const isEndless = await silence.isUnresponsive(nowMs, this.channel);
    return isEndless && this.#shared.messagesReceived === heardBefore;
  }

  /** Nothing more is sent. Resolves once the broker has read all, or the stream is lost. */
  async finish(): Promise<void> {
    if (!this.#isUnconfirmed) return;
    await new Promise<void>((resolve) => {
      this.#onFinished = resolve;
      this.#stream.end();
    });
  }

  /** Drops what has not left yet. */
  cancel(): void {
    this.#stream.cancel();
  }
}
