/**
 * The `highwater` command: finds the verb, loads it, runs it. Nothing else is loaded before, so that an
 * old Node is told what it lacks instead of failing at what it does not know.
 */

import { packageVersion } from '../../proto/runtime/node/package-files.ts';
import { verbs } from './commands.ts';
import { refusalOf } from './node-version.ts';

const refusal = refusalOf(process.versions.node);
if (refusal !== undefined) {
  process.stderr.write(`highwater: ${refusal}\n`);
  process.exit(1);
}

// What a library calls that Node would rather not have called is nothing that a user could change.
process.noDeprecation = true;

/** A terminal, and npm between, may give one Ctrl-C twice. */
const againAfterMs = 500;
const interrupted = 130;
/** After an interrupt, whoever reads the output has this long to take what is left of it. */
const unreadMs = 1_000;

const { runCommandLine } = await import('../../client/cli/command-line.ts');
const stop = new AbortController();
let stopMs: number | undefined;
for (const name of ['SIGINT', 'SIGTERM'] as const)
  process.on(name, () => {
    const nowMs = performance.now();
    stopMs ??= nowMs;
    // Whoever asks twice does not want to wait for an orderly end.
    if (nowMs - stopMs > againAfterMs) process.exit(interrupted);
    stop.abort(name);
  });
// A terminal that closes ends what runs in it, in order too; a server has another use for the signal. Told by the
// word, since the signal may come before the verb is loaded.
process.on('SIGHUP', () => {
  if (process.argv[2] !== 'server') stop.abort('SIGHUP');
});
// Other servers reopen their logs at this one. Node would open its debugger, to every user of the machine.
process.on('SIGUSR1', () => undefined);
// A node that another process runs goes with it, also where that one was killed and could not say so.
process.once('disconnect', () => stop.abort('disconnect'));
process.channel?.unref();
// A reader that has left is an error event, which would end the process if nobody listened.
for (const stream of [process.stdout, process.stderr]) stream.on('error', () => undefined);

process.exitCode = await runCommandLine(process.argv.slice(2), verbs, {
  out: process.stdout,
  err: process.stderr,
  signal: stop.signal,
  environment: process.env,
  version: () => `${packageVersion()}, Node ${process.version}`,
});

// Output that nobody reads would keep the process, also where the signal comes after the verb has ended.
if (stop.signal.aborted) leaveUnread();
else stop.signal.addEventListener('abort', leaveUnread);

function leaveUnread(): void {
  setTimeout(() => {
    if (process.stdout.writableLength + process.stderr.writableLength > 0)
      process.exit(interrupted);
  }, unreadMs).unref();
}
