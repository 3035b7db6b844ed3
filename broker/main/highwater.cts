#!/usr/bin/env node
/**
 * Where the `highwater` command begins, with what must be said before the first ES module is loaded: only
 * CommonJS comes before that. It has to run on a Node that is too old as well, which is told so next.
 */
import type * as V8 from 'node:v8';

const v8 = require('node:v8') as typeof V8;

// Node makes its threads for files with the first module. Some are held by flushes as long as the disk is
// busy; reads and writes need others.
process.env['UV_THREADPOOL_SIZE'] ??= '8';
// V8 asks at the first collection how long a heap has to be at rest before it is searched for memory to give
// back. After 8 seconds, its default, each pause of a busy node would cost three marks of all that lives.
v8.setFlagsFromString('--gc-memory-reducer-start-delay-ms=600000');
void import('./cli.ts');
