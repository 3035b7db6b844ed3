/** `highwater server` on a lossy disk that also injects the faults requested by the chaos run. */

import { runLossyServer } from '../../support/lossy/lossy-server.ts';
import { TroubleWatch } from './trouble.ts';
import { TroubledFileSystem } from './troubled-file-system.ts';
import { troubledKeyValueOpener } from './troubled-key-value.ts';

await runLossyServer((machine, config) => {
  const watch = TroubleWatch.start(machine.absolutePath(config.dataDirectory));
  return {
    ...machine,
    fileSystem: new TroubledFileSystem(machine.fileSystem, watch),
    keyValue: troubledKeyValueOpener(machine.keyValue, watch),
  };
});
