/**
 * Callers that the server does not know are refused by their headers, before a byte of a message is read (row F24).
 * Only health is told to them, since probes have no credentials: to so many calls together, of a few bytes each.
 */
import { limits } from '../../model/limits.ts';
import type { IncomingCall } from '../call/transport.ts';
import { healthCheck, healthWatch } from './health.ts';
import { HeldBytes, type HeldShare, type Holder } from './held-bytes.ts';

/** Throws what a caller is refused with that is not known and has to be. */
export type AuthenticateCall = (call: IncomingCall) => void;

/** Undefined for a caller that is known; for a stranger that may ask, its place. Throws for any other. */
export type Admit = (call: IncomingCall, holder: Holder) => HeldShare | undefined;

/** For the calls of one server. `onFull` is told who loses a place first. */
export function admission(
  identify: AuthenticateCall | undefined,
  onFull: (remote: string) => void,
): Admit {
  // Places are shared as bytes are: of the connection that has the most, the latest call is ended.
  const places = new HeldBytes(limits.maxRpcUnauthenticatedCalls, onFull);
  return (call, holder) => {
    try {
      identify?.(call);
      return undefined;
    } catch (refusal) {
      if (call.path !== healthCheck.path && call.path !== healthWatch.path) throw refusal;
      return places.share(holder);
    }
  };
}
