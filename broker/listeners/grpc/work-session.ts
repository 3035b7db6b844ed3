/**
 * Serves the calls on one worker's stream. Calls run concurrently, and each gets the same response as the
 * unary RPC. A call counts as in flight until its response has been sent, so the broker soon stops reading
 * from a client that does not read its responses. Unread responses also count towards a limit shared by all
 * streams, because a client can open thousands of them.
 *
 * The stream ends cleanly only after every accepted call has a response, and accepts none after that.
 */
import type { WorkRequest, WorkResponse } from '../../../proto/generated/highwater/v1/delivery.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { errorToFailure } from '../../../proto/model/failure.ts';
import { totalLength } from '../../../proto/model/primitives/buffer-retention.ts';
import { estimateDecodedBytes } from '../../../proto/rpc/decoded-size.ts';
import { isOperationalError } from '../../../proto/rpc/handler-errors.ts';
import type { BudgetAccount } from '../../../proto/runtime/memory-budget.ts';
import type { ClientStream, StreamSession } from '../../api/request.ts';

const maxCallsInFlight = 16;

export class WorkSession<Request extends WorkRequest> implements StreamSession<Request> {
  readonly #stream: ClientStream<WorkResponse>;
  readonly #unread: BudgetAccount;
  readonly #serve: (request: Request) => Promise<WorkResponse['result']>;
  #inFlight = 0;
  #isEnding = false;

  constructor(
    stream: ClientStream<WorkResponse>,
    unread: BudgetAccount,
    serve: (request: Request) => Promise<WorkResponse['result']>,
  ) {
    this.#stream = stream;
    this.#unread = unread;
    this.#serve = serve;
  }

  onRequest(request: Request): void {
    if (this.#isEnding) return;
    if (++this.#inFlight === maxCallsInFlight) this.#stream.pause();
    const { requestId } = request;
    const respond = (result: WorkResponse['result']) => this.#send({ requestId, result });
    this.#serve(request).then(respond, (caught: unknown) => {
      if (isOperationalError(caught)) respond({ kind: 'failure', value: errorToFailure(caught) });
      else this.#stream.cancel(HighwaterError.from(caught));
    });
  }

  onEnd(): void {
    this.#isEnding = true;
    if (this.#inFlight === 0) this.#stream.end();
  }

  onStopping(): void {
    this.onEnd();
  }

  onDrain(): void {}

  onClose(): void {
    this.#unread.close();
  }

  #send(response: WorkResponse): void {
    const { result } = response;
    const batches = result?.kind === 'receive' ? result.value.batches : [];
    const bytes = totalLength(batches) + estimateDecodedBytes(result);
    this.#unread.charge(bytes);
    this.#stream.send(response, () => this.#onSent(bytes));
  }

  #onSent(bytes: number): void {
    this.#unread.release(bytes);
    this.#inFlight--;
    if (this.#isEnding) this.onEnd();
    else this.#stream.resume();
  }
}
