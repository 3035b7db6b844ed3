/** `highwater server` on a lossy disk that also injects the faults requested by the chaos run. */

import { runLossyServer } from '../../support/lossy/lossy-server.ts';
import { DiskFaultWatcher, FaultyFileSystem, faultyKeyValueOpener } from './faulty-disk.ts';

await runLossyServer((machine, config) => {
  const watcher = DiskFaultWatcher.start(machine.absolutePath(config.dataDirectory));
  return {
    ...machine,
    fileSystem: new FaultyFileSystem(machine.fileSystem, watcher),
    keyValue: faultyKeyValueOpener(machine.keyValue, watcher),
  };
});
