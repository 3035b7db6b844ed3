/** `highwater server` on a lossy disk that also injects the disk and clock faults requested by the chaos run. */

import { runLossyServer } from '../../../support/lossy/lossy-server.ts';
import { DiskFaultWatcher, FaultyFileSystem, faultyKeyValueOpener } from './faulty-disk.ts';

await runLossyServer((runtime, config) => {
  const watcher = DiskFaultWatcher.start(runtime.absolutePath(config.dataDirectory));
  const realNow = Date.now;
  // Some libraries read the time with `new Date()`.
  globalThis.Date = new Proxy(Date, {
    construct: (target, args, subclass) =>
      Reflect.construct(target, args.length > 0 ? args : [Date.now()], subclass) as object,
  });
  process.on('message', ({ wallSkewMs }: { readonly wallSkewMs?: number }) => {
    if (wallSkewMs !== undefined) Date.now = () => realNow() + wallSkewMs;
  });
  return {
    ...runtime,
    fileSystem: new FaultyFileSystem(runtime.fileSystem, watcher),
    keyValue: faultyKeyValueOpener(runtime.keyValue, watcher),
  };
});
