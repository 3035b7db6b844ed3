/** The program that `ProcessCluster` runs for `disk: 'lossy'`. */
import { runLossyServer } from './lossy-server.ts';

await runLossyServer();
