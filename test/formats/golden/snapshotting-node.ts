/** `highwater server` with so little metadata between snapshots that a capture contains one. */
import { runLossyServer } from '../../support/lossy/lossy-server.ts';

const snapshots = { everyBytes: 500, trailingBytes: 0, chunkBytes: 256 };
await runLossyServer((runtime) => ({ ...runtime, snapshots }));
