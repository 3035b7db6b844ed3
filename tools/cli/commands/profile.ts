/** `highwater profile set|use|list|delete`. */
import { resolve } from 'node:path';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { parseBrokers, readPem } from '../../lib/command-line/connection.ts';
import {
  loadProfiles,
  profileVariables,
  requireProfile,
  saveProfiles,
} from '../../lib/command-line/profiles.ts';
import { confirmDeletion, readLine, readSecret, yesOption } from '../../lib/command-line/stdin.ts';

export const profileSetCommand: Command = {
  positionals: ['<name>'],
  options: [
    {
      name: 'brokers',
      short: 'b',
      value: 'HOST:PORT,…',
      description: 'Bootstrap brokers. Required for a new profile.',
    },
    {
      name: 'token',
      value: 'TOKEN',
      description: 'Bearer token, or - to read it from standard input.',
    },
    { name: 'user', value: 'NAME', description: 'User to sign in as.' },
    {
      name: 'password',
      value: '-',
      description: "Read the user's password from standard input, and save it.",
    },
    { name: 'tls-ca', value: 'FILE', description: 'CA certificate (PEM). Enables TLS.' },
    { name: 'tls-cert', value: 'FILE', description: 'Client certificate (PEM) for mutual TLS.' },
    { name: 'tls-key', value: 'FILE', description: 'Private key (PEM) for --tls-cert.' },
  ],
  examples: [
    'highwater profile set prod --brokers a:9092,b:9092 --tls-ca ca.pem --token - < token.txt',
  ],
  async run(context) {
    const [name = ''] = context.positionals;
    if (!/^\w[\w.-]{0,63}$/.test(name))
      throw new UsageError(
        `profile name ${JSON.stringify(name)}: expected 1 to 64 letters, digits, dots, dashes or underscores`,
      );
    const saved = loadProfiles(context.environment);
    const profile = { ...saved.profiles.get(name) };
    for (const option of profileVariables.keys()) {
      const given = context.option(option);
      if (given === undefined) continue;
      const value = await resolveValue(context, option, given);
      if (value === '') throw new UsageError(`--${option} must not be empty`);
      const isFile = option.startsWith('tls-');
      if (isFile) readPem(option, value);
      profile[option] = isFile ? resolve(value) : value;
    }
    if (profile['brokers'] === undefined)
      throw new UsageError('--brokers is required for a new profile');
    parseBrokers(profile['brokers']);
    saved.profiles.set(name, profile);
    saveProfiles(context.environment, saved);
    const hint =
      saved.current === name
        ? ''
        : ` Select it with --profile ${name} or "highwater profile use ${name}".`;
    context.output.result(`Saved profile "${name}".${hint}`, { profile: name });
    return exitCodes.ok;
  },
};

function resolveValue(
  context: CommandContext,
  option: string,
  given: string,
): string | Promise<string> {
  if (option !== 'password') return option === 'token' && given === '-' ? readLine(context) : given;
  if (given === '-') return readSecret(context, 'Password:');
  throw new UsageError(
    '--password accepts only -, because options are visible in the process list',
  );
}

export const profileUseCommand: Command = {
  positionals: ['[name]'],
  options: [{ name: 'none', description: 'Stop using a profile by default.' }],
  examples: ['highwater profile use prod', 'highwater profile use --none'],
  run(context) {
    const [current] = context.positionals;
    if ((current === undefined) !== context.has('none'))
      throw new UsageError('specify either a profile name or --none');
    const saved = loadProfiles(context.environment);
    if (current !== undefined) requireProfile(saved, current);
    saveProfiles(context.environment, { ...saved, current });
    context.output.result(
      current === undefined ? 'No profile is in use.' : `Now using profile "${current}".`,
      { current },
    );
    for (const variable of ['HIGHWATER_PROFILE', 'HIGHWATER_BROKERS'])
      if (context.environment[variable] !== undefined)
        context.output.note(`${variable} is set and takes precedence.`);
    return Promise.resolve(exitCodes.ok);
  },
};

export const profileListCommand: Command = {
  options: [],
  examples: ['highwater profile list'],
  run({ environment, output }) {
    const { current, profiles } = loadProfiles(environment);
    if (profiles.size === 0)
      output.print('There are no profiles. Create one with "highwater profile set".');
    else
      output.rows(
        ['profile', 'current', 'brokers', 'tls', 'token'],
        Array.from(profiles, ([name, profile]) => ({
          profile: name,
          current: name === current,
          brokers: profile['brokers'],
          tls: 'tls-ca' in profile || 'tls-cert' in profile,
          token: 'token' in profile,
        })),
      );
    return Promise.resolve(exitCodes.ok);
  },
};

export const profileDeleteCommand: Command = {
  positionals: ['<name>'],
  options: [yesOption],
  examples: ['highwater profile delete prod'],
  async run(context) {
    const [name = ''] = context.positionals;
    requireProfile(loadProfiles(context.environment), name);
    if (!(await confirmDeletion(context, `profile "${name}"`))) return exitCodes.failed;
    const { current, profiles } = loadProfiles(context.environment);
    profiles.delete(name);
    saveProfiles(context.environment, {
      profiles,
      current: current === name ? undefined : current,
    });
    context.output.result(`Deleted profile "${name}".`, { profile: name, deleted: true });
    return exitCodes.ok;
  },
};
