/** One call to another controller, on a stream that lasts as long as the call. */
import { type ControlMethod, callControl } from '../proto/link/control-methods.ts';
import { type LinkRequestsOptions, openRequests } from '../proto/link/requests.ts';
import type { LinkEndpoint, PeerAddress } from '../proto/runtime/link.ts';

export async function askController<Request, Response>(
  { endpoint, clock, logger }: LinkRequestsOptions & { readonly endpoint: LinkEndpoint },
  { to, deadlineMs }: { readonly to: PeerAddress; readonly deadlineMs: number },
  method: ControlMethod<Request, Response>,
  message: Request,
): Promise<Response> {
  const requests = openRequests(endpoint, { to, kind: 'control' }, {}, { clock, logger });
  try {
    return await callControl(requests, method, message, deadlineMs);
  } finally {
    requests.close();
  }
}
