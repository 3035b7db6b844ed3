import { type ParseArgsConfig, parseArgs } from 'node:util';

/** Parses a test tool's arguments. Prints `usage` and exits on `--help` or an invalid option. */
export function parseToolOptions<Config extends ParseArgsConfig>(
  usage: string,
  config: Config,
): ReturnType<typeof parseArgs<Config>> {
  const args = process.argv.slice(2);
  if (args.includes('--help') || args.includes('-h')) {
    process.stdout.write(`${usage}\n`);
    process.exit(0);
  }
  try {
    return parseArgs(config);
  } catch (caught) {
    return exitWithUsage(caught instanceof Error ? caught.message : String(caught), usage);
  }
}

export function exitWithUsage(problem: string, usage: string): never {
  process.stderr.write(`${problem}\n\n${usage}\n`);
  process.exit(2);
}
