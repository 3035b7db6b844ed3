/** Posts the result of `runFailovers` from a Web Worker. */
import { runFailovers } from './virtual-failover.ts';

declare function postMessage(message: unknown): void;

runFailovers().then(postMessage, (error: Error) => postMessage(error.stack));
