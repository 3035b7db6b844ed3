/** Installs the globals of Node.js that nodes and clients use. It runs before any other module. */
import { BrowserBuffer } from './buffer.ts';
import { nextTick, setImmediate } from './event-loop.ts';

Object.assign(globalThis, { Buffer: BrowserBuffer, process: { nextTick }, setImmediate });
