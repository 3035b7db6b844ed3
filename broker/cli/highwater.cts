#!/usr/bin/env node
/**
 * The `highwater` executable. It is CommonJS so that it can configure the runtime before the first
 * ES module loads. It must also run on unsupported Node versions, which cli.ts then reports.
 */
import type * as V8 from 'node:v8';

const v8 = require('node:v8') as typeof V8;

// Loading the first ES module creates the libuv thread pool. Flushes occupy some threads for as
// long as the disk is busy, so leave enough for reads and writes.
process.env['UV_THREADPOOL_SIZE'] ??= '8';
// V8 reads this flag at its first collection. With the default of 8 seconds, every lull on a busy
// node would trigger the memory reducer, which marks the whole heap three times.
v8.setFlagsFromString('--gc-memory-reducer-start-delay-ms=600000');
void import('./cli.ts');
