/** Runs the built `highwater dev` and other commands as a user would, for tests and recordings. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { builtCommand } from '../../support/built-command.ts';

export interface RunningCommand {
  readonly child: ChildProcess;
  /** Everything printed up to the line that was waited for. */
  readonly output: string;
  /** Presses Ctrl-C, which reaches every process that the command started. Returns the exit code. */
  interrupt(): Promise<number | null>;
}

/** Starts `highwater` in `directory`, which also holds its temporary files, and waits for a line. */
export async function startCommand(
  directory: string,
  args: readonly string[],
  line: string,
  program = builtCommand,
): Promise<RunningCommand> {
  const child = spawn(process.execPath, [program, ...args], {
    cwd: directory,
    env: { ...process.env, TMPDIR: directory },
    stdio: ['ignore', 'pipe', 'inherit'],
    detached: true,
  });
  const exited = once(child, 'exit');
  let output = '';
  await new Promise((resolve, reject) => {
    createInterface(child.stdout).on('line', (text) => {
      output += `${text}\n`;
      if (text.includes(line)) resolve(undefined);
    });
    void exited.then(() =>
      reject(new Error(`highwater ${args.join(' ')} exited early:\n${output}`)),
    );
  });
  const interrupt = async (): Promise<number | null> => {
    if (child.exitCode === null && child.signalCode === null)
      process.kill(-Number(child.pid), 'SIGINT');
    await exited;
    return child.exitCode;
  };
  return { child, output, interrupt };
}

export interface RunningDev extends RunningCommand {
  readonly consoleUrl: string;
  readonly brokers: readonly string[];
}

export async function startDev(
  directory: string,
  args: readonly string[],
  program = builtCommand,
): Promise<RunningDev> {
  const command = await startCommand(directory, ['dev', ...args], 'ready after', program);
  const field = (name: string): string =>
    new RegExp(`^${name} +(.*)$`, 'm').exec(command.output)?.[1] ?? '';
  return { ...command, consoleUrl: field('Console'), brokers: field('Brokers').split(' ') };
}

/** The command lines of the processes that keep their data under this directory. */
export function processesUsing(directory: string): string[] {
  const commands = execFileSync('ps', ['-A', '-ww', '-o', 'args='], { encoding: 'utf8' });
  return commands.split('\n').filter((line) => line.includes(`${directory}/`));
}
