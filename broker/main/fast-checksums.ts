import { preferCrc32cFrom } from '../../proto/records/crc32c.ts';
import { withCrashHandlersKept } from '../storage/disk/linux-calls.ts';

/**
 * Switches this process to the checksums of `aws-crt`, which are four times as fast. Only the
 * `highwater` command and the benchmarks call this, never the client or `highwater/testing`.
 *
 * Loading the package replaces the handlers of crash signals. V8 needs its own to catch faults in
 * WebAssembly, and with the package's, an aborting node would wait for threads that a disk has blocked.
 */
export function enableFastChecksums(): void {
  // The rest of the package is network clients.
  withCrashHandlersKept(() => preferCrc32cFrom('aws-crt', 'aws-crt/dist/native/checksums.js'));
}
