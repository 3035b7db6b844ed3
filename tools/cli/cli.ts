/** Runs the `highwater` CLI: installs signal handlers, then loads and runs the requested command. */

import { packageVersion } from '../../proto/runtime/node/package-files.ts';
import { commands, testServer } from './command-table.ts';

// Users can do nothing about deprecation warnings caused by dependencies.
process.noDeprecation = true;

/** One Ctrl-C can arrive twice within this time: from the terminal, and forwarded by npm. */
const duplicateSignalMs = 500;
const interruptedExitCode = 130;
/** How long buffered output may take to drain after an interrupt. */
const drainTimeoutMs = 1_000;

const { runCommandLine } = await import('../lib/command-line/command-line.ts');
const stop = new AbortController();
let firstSignalMs: number | undefined;
for (const name of ['SIGINT', 'SIGTERM'] as const)
  process.on(name, () => {
    const nowMs = performance.now();
    firstSignalMs ??= nowMs;
    // A second signal skips the clean shutdown.
    if (nowMs - firstSignalMs > duplicateSignalMs) process.exit(interruptedExitCode);
    stop.abort(name);
  });
// Closing the terminal stops a command cleanly, except `server`, which reloads its files on SIGHUP.
// Check argv, because the signal may arrive before the command has loaded.
process.on('SIGHUP', () => {
  if (process.argv[2] !== 'server') stop.abort('SIGHUP');
});
// SIGUSR1 is commonly sent for log rotation. By default Node would open its debugger to every local
// user.
process.on('SIGUSR1', () => undefined);
// A node spawned with an IPC channel stops when its parent exits, even if the parent was killed.
process.once('disconnect', () => stop.abort('disconnect'));
// The parent may have exited while this process was loading.
if (process.send !== undefined && !process.connected) stop.abort('disconnect');
process.channel?.unref();
// A closed pipe emits an error event, which would crash the process if it were unhandled.
for (const stream of [process.stdout, process.stderr]) stream.on('error', () => undefined);

const isTestServer = process.send !== undefined && process.argv[2] === testServer.name;
const available = isTestServer ? [testServer] : commands;
process.exitCode = await runCommandLine(process.argv.slice(2), available, {
  out: process.stdout,
  err: process.stderr,
  isInteractive: process.stderr.isTTY && (await import('node:tty')).isatty(0),
  signal: stop.signal,
  environment: process.env,
  version: () => `${packageVersion()}, Node ${process.version}`,
});

// Unread output keeps the process alive, so also handle a signal that comes after the command.
if (stop.signal.aborted) exitIfOutputIsBlocked();
else stop.signal.addEventListener('abort', exitIfOutputIsBlocked);

function exitIfOutputIsBlocked(): void {
  setTimeout(() => {
    if (process.stdout.writableLength + process.stderr.writableLength > 0)
      process.exit(interruptedExitCode);
  }, drainTimeoutMs).unref();
}
