/**
 * One request of a connection at a time. Node hands over all that a client sends without waiting for answers,
 * thousands in one packet, and holds back only once answers have piled up: each would be worked on and kept at
 * once, and the bound on connections would bound nothing (rule 6.12).
 */
import type { IncomingMessage, ServerResponse } from 'node:http';

/** Calls `begin` once the answers before this one have left; never, if the connection ends first. */
export type InTurn = (
  request: IncomingMessage,
  response: ServerResponse,
  begin: () => void,
) => void;

/** Requests of one connection that wait; with one more it is closed. */
const waitingMax = 32;

/** For the connections of one server. */
export function requestTurns(): InTurn {
  const waiting = new WeakMap<IncomingMessage['socket'], number>();
  return ({ socket }, response, begin) => {
    if (response.socket !== null) return begin();
    const count = (waiting.get(socket) ?? 0) + 1;
    if (count > waitingMax) return void socket.destroy();
    waiting.set(socket, count);
    response.once('socket', () => {
      waiting.set(socket, (waiting.get(socket) ?? 1) - 1);
      // Node is still handing the connection over: an answer that ended here would be finished twice.
      queueMicrotask(begin);
    });
  };
}
