/**
 * `setImmediate` and `process.nextTick` for browsers, in Node's order, on which virtual time depends.
 *
 * A browser drains promise reactions after each event listener, as Node does after each immediate.
 * So one message to many listeners runs many immediates, without the cost of a task for each.
 */

const listenerCount = 64;
const { port1, port2 } = new MessageChannel();
const immediates: (() => void)[] = [];
const ticks: (() => void)[] = [];
let isPosted = false;

export function setImmediate(callback: () => void): void {
  immediates.push(callback);
  post();
}

/** Runs `callback` after all promise reactions, as Node does if one of them makes the call. */
export function nextTick(callback: () => void): void {
  ticks.push(callback);
  post();
}

function post(): void {
  if (isPosted) return;
  isPosted = true;
  port2.postMessage(undefined);
}

function runNext(): void {
  if (ticks.length === 0) immediates.shift()?.();
  else while (ticks.length > 0) ticks.shift()?.();
}

for (let index = 0; index < listenerCount; index++)
  port1.addEventListener('message', () => runNext());
port1.addEventListener('message', () => {
  isPosted = false;
  if (immediates.length + ticks.length > 0) post();
});
port1.start();
