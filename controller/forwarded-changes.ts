/**
 * Administrative changes that brokers pass on, as they came from a client: decoded, decided once for
 * each request id, and answered as the first time when they come again (rule 6.13).
 */
import type {
  ForwardRequest,
  ForwardResponse,
} from '../proto/generated/highwater/peer/v1/control.ts';
import type { MetadataImage } from '../proto/metadata/image.ts';
import { HighwaterError } from '../proto/model/errors.ts';
import { type Revision, revision } from '../proto/model/offset.ts';
import { estimateDecodedBytes } from '../proto/rpc/decoded-size.ts';
import type { UnaryMethod } from '../proto/runtime/rpc.ts';
import type { Decision } from './decision-queue.ts';
import type { HeldChanges } from './held-changes.ts';
import { decided, type Outcome } from './state/core/decision.ts';
import { rememberedAnswer, remembering } from './state/core/requests.ts';
import type { UnappliedRequests } from './unapplied-requests.ts';

/** One change by its path: how it is read, decided and answered. */
export interface ForwardedChange {
  read(request: Buffer): {
    readonly requestId: string;
    /** What it takes of memory. */
    readonly weight: number;
    readonly decide: Decision<Answer>;
  };
  /** The answer with the revision at which it was committed. */
  stamp(answer: Answer, committed: Revision): Buffer;
}

/** An encoded response, and where it was committed if that was earlier. */
export interface Answer {
  readonly bytes: Uint8Array;
  readonly revision: Revision | undefined;
}

export type AdminDecisions = ReadonlyMap<string, ForwardedChange>;

/** A table entry: `answer` makes the response without its revision. */
export function forwarded<
  Request extends { readonly requestId: string },
  Response extends { readonly revision: Revision },
  Decided,
>(
  method: UnaryMethod<Request, Response>,
  decide: (image: MetadataImage, request: Request) => Outcome<Decided>,
  answer: (decided: Decided) => Omit<Response, 'revision'>,
): readonly [string, ForwardedChange] {
  const encode = (response: Decided): Buffer =>
    Buffer.concat(
      method.response.encode({ ...answer(response), revision: revision(0) } as Response),
    );
  const decideOnce = (image: MetadataImage, request: Request): Outcome<Answer> => {
    const before = rememberedAnswer(image, request.requestId);
    if (before !== undefined) return decided({ bytes: before.answer, revision: before.revision });
    const outcome = decide(image, request);
    if (outcome.kind === 'refused') return outcome;
    const made = encode(outcome.response);
    return remembering(
      { ...outcome, response: { bytes: made, revision: undefined } },
      request.requestId,
      made,
    );
  };
  return [
    method.path,
    {
      read(bytes) {
        const request = method.request.decode(bytes);
        const weight = bytes.length + estimateDecodedBytes(request);
        return {
          requestId: request.requestId,
          weight,
          decide: (image) => decideOnce(image, request),
        };
      },
      stamp(given, committed) {
        const response = method.response.decode(Buffer.from(given.bytes));
        // A retry that was decided in one entry with the first attempt knows its revision only by guess.
        const at = revision(Math.min(given.revision ?? committed, committed));
        return Buffer.concat(method.response.encode({ ...response, revision: at }));
      },
    },
  ];
}

/** Decides one forwarded change and returns the client's answer as bytes. */
export async function decideForwarded(
  changes: AdminDecisions,
  requests: UnappliedRequests<Answer>,
  held: HeldChanges,
  message: ForwardRequest,
): Promise<ForwardResponse> {
  const change = changes.get(message.path);
  if (change === undefined) {
    throw new HighwaterError(
      'UNSUPPORTED_VERSION',
      `${message.path} is not a change that this controller decides`,
      { facts: { path: message.path } },
    );
  }
  const { requestId, weight, decide } = change.read(message.request);
  const committed = await held.hold(weight, () => requests.decide(requestId, message, decide));
  return { response: change.stamp(committed.response, committed.revision) };
}
