/** `highwater server` on a lossy disk that also injects the disk and clock faults requested by the chaos run. */

import { runLossyServer } from '../../support/lossy/lossy-server.ts';
import { DiskFaultWatcher, FaultyFileSystem, faultyKeyValueOpener } from './faulty-disk.ts';

await runLossyServer((runtime, config) => {
  const watcher = DiskFaultWatcher.start(runtime.absolutePath(config.dataDirectory));
  const realNow = Date.now;
  process.on('message', ({ wallSkewMs }: { readonly wallSkewMs?: number }) => {
    if (wallSkewMs !== undefined) Date.now = () => realNow() + wallSkewMs;
  });
  return {
    ...runtime,
    fileSystem: new FaultyFileSystem(runtime.fileSystem, watcher),
    keyValue: faultyKeyValueOpener(runtime.keyValue, watcher),
  };
});
