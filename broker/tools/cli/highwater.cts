#!/usr/bin/env node
/**
 * The `highwater` executable. It is CommonJS so that it can configure the runtime before the first
 * ES module loads. It must also run on unsupported Node versions, which cli.ts then reports.
 */

// Loading the first ES module creates the libuv thread pool. Flushes occupy some threads for as
// long as the disk is busy, so leave enough for reads and writes.
process.env['UV_THREADPOOL_SIZE'] ??= '8';
void import('../../main/v8-tuning.ts').then(({ delayMemoryReducer }) => {
  delayMemoryReducer();
  return import('./cli.ts');
});
