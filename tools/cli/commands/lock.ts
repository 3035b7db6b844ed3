/** `highwater lock list|describe|release|run`. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { constants, hostname } from 'node:os';
import type { Writable } from 'node:stream';
import type { Lock } from '../../../client/lock/lock.ts';
import type { LockClaimInfo } from '../../../client/lock/lock-admin.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Timer } from '../../../proto/runtime/clock.ts';
import { durationOption } from '../../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  commandClock,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { plural } from '../../lib/command-line/output.ts';

const claimColumns = ['token', 'value', 'clientId', 'principal', 'ttlMs', 'since'] as const;
/** EX_TEMPFAIL, so that scripts can tell a busy lock from a failed command. */
const busyExitCode = 75;

export const lockListCommand: Command = {
  options: clusterOptions,
  examples: ['highwater lock list', 'highwater lock list --json | jq .lock'],
  run: (context) =>
    withClient(context, async (client) => {
      const locks = await client.locks.list({ signal: context.signal });
      context.output.rows(
        ['lock', ...claimColumns, 'waiters'],
        locks.map(({ name, holder, waiterCount }) => ({
          lock: name,
          ...(holder && claimRow(holder)),
          waiters: waiterCount,
        })),
      );
      return exitCodes.ok;
    }),
};

export const lockDescribeCommand: Command = {
  positionals: ['<lock>'],
  options: clusterOptions,
  examples: ['highwater lock describe indexer'],
  run: (context) =>
    withClient(context, async (client) => {
      const [name = ''] = context.positionals;
      const { holder, waiters } = await client.locks.describe(name, { signal: context.signal });
      context.output.print(
        `Lock "${name}" is ${holder ? 'held' : 'free'} and has ${plural(waiters.length, 'waiter')}.`,
      );
      const rows = waiters.map((waiter) => ({ role: 'waiter', ...claimRow(waiter) }));
      if (holder !== undefined) rows.unshift({ role: 'holder', ...claimRow(holder) });
      if (rows.length > 0) context.output.rows(['role', ...claimColumns], rows);
      return exitCodes.ok;
    }),
};

export const lockReleaseCommand: Command = {
  positionals: ['<lock>'],
  options: [
    {
      name: 'if-token',
      value: 'N',
      description: 'Release only if the holder has this fencing token.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater lock release indexer',
    'highwater lock release indexer --if-token 4294967307',
  ],
  run(context) {
    const {
      positionals: [name = ''],
      output,
      signal,
    } = context;
    const expected = context.option('if-token');
    if (expected !== undefined && !/^\d{1,20}$/.test(expected))
      throw new UsageError(
        `--if-token ${JSON.stringify(expected)}: expected a token from "highwater lock list"`,
      );
    return withClient(context, async ({ locks }) => {
      const token =
        expected === undefined
          ? (await locks.describe(name, { signal })).holder?.token
          : BigInt(expected);
      if (token === undefined) {
        output.result(`Lock "${name}" is not held.`, { lock: name, released: false });
        return exitCodes.ok;
      }
      await locks.release({ name, token }, { signal });
      output.result(
        `Released lock "${name}" (token ${token}). Its holder finds out at its next renewal.`,
        { lock: name, released: true, token },
      );
      return exitCodes.ok;
    });
  },
};

export const lockRunCommand: Command = {
  positionals: ['<lock>', '<command...>'],
  options: [
    {
      name: 'ttl',
      value: 'TIME',
      default: '10s',
      description: 'How long the lock outlives this process if it dies.',
    },
    {
      name: 'value',
      value: 'TEXT',
      description: 'Shown to watchers. Defaults to the host name and process ID.',
    },
    {
      name: 'wait',
      value: 'TIME',
      description: `Exit with ${busyExitCode} if the lock is not acquired in this time. 0 tries once. Unlimited by default.`,
    },
    {
      name: 'kill-after',
      value: 'TIME',
      default: '0',
      description:
        'If the lock is lost, the time between SIGTERM and SIGKILL. The next holder may already be running.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater lock run indexer -- node indexer.js --full',
    'highwater lock run nightly-report --wait 0 -- ./report.sh',
    "highwater lock run deploy -- sh -c 'echo $HIGHWATER_LOCK_NAME $HIGHWATER_LOCK_TOKEN'",
  ],
  run(context) {
    const {
      positionals: [name = ''],
      signal,
    } = context;
    const value = context.option('value') ?? `${hostname()}:${process.pid}`;
    const options = { ttlMs: durationOption(context, 'ttl') ?? Infinity, value, signal };
    const timeoutMs = durationOption(context, 'wait') ?? Infinity;
    const killAfterMs = durationOption(context, 'kill-after') ?? Infinity;
    return withClient(context, async (client) => {
      try {
        const lock = await (timeoutMs === 0
          ? client.tryLock(name, options)
          : client.lock(name, { ...options, timeoutMs }));
        // Closing the client releases the lock.
        if (lock !== undefined) return await runWhileHeld(context, lock, killAfterMs);
        context.output.note(`highwater lock run: lock "${name}" has another holder`);
      } catch (caught) {
        const { code, message } = HighwaterError.from(caught);
        if (code !== 'DEADLINE_EXCEEDED') throw caught;
        context.output.note(`highwater lock run: ${message}`);
      }
      return busyExitCode;
    });
  },
};

/** Runs the command in a process group that ends with the lock. Returns its exit code. */
async function runWhileHeld(
  context: CommandContext,
  lock: Lock,
  killAfterMs: number,
): Promise<number> {
  const [, program = '', ...args] = context.positionals;
  const env = {
    ...context.environment,
    HIGHWATER_LOCK_NAME: lock.name,
    HIGHWATER_LOCK_TOKEN: String(lock.token),
  };
  // Ctrl-Z would suspend the renewals but not the command, which is in another process group.
  using _suspension = refuseSuspension(context);
  const { child, proceed } = await spawnPaused(program, args, env);
  // A shell relays signals to the group, and kills it when its input ends. That also happens if
  // this process is killed, so the command cannot outlive the renewals.
  const script = 'while read name; do kill -s "$name" -- "-$0"; done; kill -s KILL -- "-$0"';
  const watchdog = spawn('/bin/sh', ['-c', script, String(child.pid)], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  });
  watchdog.on('error', () => child.kill('SIGKILL')).stdin.on('error', () => child.kill('SIGKILL'));
  watchdog.once('spawn', proceed);
  const watchdogClosed = new Promise((resolve) => watchdog.once('close', resolve));
  let killTimer: Timer | undefined;
  const terminate = (): void => void watchdog.stdin.write('TERM\n');
  const onLost = (): void => {
    terminate();
    killTimer = commandClock(context).after(killAfterMs, () => watchdog.stdin.write('KILL\n'));
  };
  context.signal.addEventListener('abort', terminate);
  lock.signal.addEventListener('abort', onLost);
  await once(child, 'exit');
  context.signal.removeEventListener('abort', terminate);
  lock.signal.removeEventListener('abort', onLost);
  killTimer?.cancel();
  watchdog.stdin.end();
  await watchdogClosed;
  if (!lock.isHeld) lock.signal.throwIfAborted();
  return child.exitCode ?? 128 + constants.signals[child.signalCode ?? 'SIGKILL'];
}

/**
 * Creates a process group that runs the command once `proceed` is called, or exits if this process
 * dies first. The command therefore never runs without its watchdog.
 */
async function spawnPaused(
  program: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv,
): Promise<{ child: ChildProcess; proceed: () => void }> {
  if (spawnSync('/bin/sh', ['-c', 'command -v -- "$0"', program], { env }).status)
    throw new UsageError(
      `command ${JSON.stringify(program)} not found; for shell syntax, use -- sh -c 'COMMAND'`,
    );
  const child = spawn('/bin/sh', ['-c', 'read _ <&3 && exec "$0" "$@" 3<&-', program, ...args], {
    env,
    stdio: ['inherit', 'inherit', 'inherit', 'pipe'],
    detached: true,
  });
  await once(child, 'spawn');
  const gate = child.stdio[3] as Writable;
  gate.on('error', () => child.kill('SIGKILL'));
  return { child, proceed: () => void gate.write('\n') };
}

function refuseSuspension({ output }: CommandContext): Disposable {
  const refuse = (): void =>
    output.note('highwater lock run: cannot suspend while holding a lock; press Ctrl-C to stop');
  process.on('SIGTSTP', refuse);
  return { [Symbol.dispose]: () => void process.off('SIGTSTP', refuse) };
}

function claimRow({
  token,
  value,
  clientId,
  principal,
  ttlMs,
  sinceMs,
}: LockClaimInfo & { readonly token?: bigint }) {
  return {
    token,
    value,
    clientId,
    principal,
    ttlMs,
    since: new Date(sinceMs).toISOString(),
  };
}
