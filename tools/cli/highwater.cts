#!/usr/bin/env node
/**
 * The `highwater` executable. It is CommonJS so that it can configure the runtime before the first
 * ES module loads. It uses only old syntax, so that an older Node gets as far as the version check.
 */

/** Must match `engines` in package.json, about which npm only warns when it installs a package. */
const minNodeVersion = 26;
if (Number.parseInt(process.versions.node, 10) < minNodeVersion) {
  process.stderr.write(
    `highwater: Node ${minNodeVersion} or later is required, but this is ${process.versions.node}\n`,
  );
  process.exit(1);
}

// The compile cache saves about a third of the start-up time. It holds executable code, so it lies in
// the package, and not in Node's default place, where any user could plant it. A read-only install goes
// without. Servers compile with other V8 flags, so they would evict the entries of other commands.
const isServer = ['server', 'test-server'].includes(String(process.argv[2]));
const cache = `${__dirname}/../../.cache/${isServer ? 'server' : 'commands'}`;
process.getBuiltinModule('node:module').enableCompileCache?.(cache);

// Loading the first ES module creates the libuv thread pool. Flushes occupy some threads for as
// long as the disk is busy, so leave enough for reads and writes.
process.env['UV_THREADPOOL_SIZE'] ??= '8';
void import('../../broker/main/v8-tuning.ts').then(({ delayMemoryReducer }) => {
  delayMemoryReducer();
  return import('./cli.ts');
});
