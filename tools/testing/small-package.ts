/** What is bundled as `highwater-testing`: its API, and the command that its executable runs. */

export { runCommand } from './command.ts';
export { startCluster } from './in-memory.ts';
