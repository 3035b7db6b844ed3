/**
 * V8 compiles a function when it is first called, and forgets the code of one that was not called for long. What a node
 * runs when the lead moves is of just that kind: compiling took almost a third of the nodes' time while writers waited.
 */
import v8 from 'node:v8';

/** All functions of the modules that `load` imports are compiled at once, and no code is forgotten from then on. */
export async function compiledAhead<Module>(load: () => Promise<Module>): Promise<Module> {
  v8.setFlagsFromString('--no-flush-bytecode');
  v8.setFlagsFromString('--no-lazy');
  try {
    return await load();
  } finally {
    v8.setFlagsFromString('--lazy');
  }
}
