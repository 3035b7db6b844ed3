/** Named connection settings. They may include secrets, so only the owner can read the file. */
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type CommandContext, UsageError } from './command.ts';

/** The options that a profile can hold, and the environment variable that each stands in for. */
export const profileVariables: ReadonlyMap<string, string> = new Map([
  ['brokers', 'HIGHWATER_BROKERS'],
  ['token', 'HIGHWATER_TOKEN'],
  ['user', 'HIGHWATER_USER'],
  ['password', 'HIGHWATER_PASSWORD'],
  ['tls-ca', 'HIGHWATER_CLIENT_TLS_CA'],
  ['tls-cert', 'HIGHWATER_CLIENT_TLS_CERT'],
  ['tls-key', 'HIGHWATER_CLIENT_TLS_KEY'],
]);

type Profile = Readonly<Record<string, string>>;
type Environment = CommandContext['environment'];

interface SavedProfiles {
  readonly current: string | undefined;
  readonly profiles: Map<string, Profile>;
}

/**
 * Returns the environment overlaid with the selected profile. Credentials stay with the brokers they
 * were set for: only `--profile` combines a profile with `--brokers`, and a profile does not inherit
 * the variables that accompany HIGHWATER_BROKERS.
 */
export function applyProfile(
  context: Pick<CommandContext, 'environment' | 'option' | 'has'>,
): Environment {
  const { environment } = context;
  if (context.has('brokers') && !context.has('profile')) return environment;
  const named = context.option('profile') ?? environment['HIGHWATER_PROFILE'];
  const hasOwnCluster = environment['HIGHWATER_BROKERS'] !== undefined;
  if (named === undefined && hasOwnCluster) return environment;
  const saved = loadProfiles(environment);
  const name = named ?? saved.current;
  if (name === undefined) return environment;
  const profile = requireProfile(saved, name);
  const overlaid = { ...environment };
  for (const [option, variable] of profileVariables)
    overlaid[variable] = profile[option] ?? (hasOwnCluster ? undefined : environment[variable]);
  // A saved password belongs to the saved user.
  if (context.has('user') && context.option('user') !== profile['user'])
    overlaid['HIGHWATER_PASSWORD'] = hasOwnCluster ? undefined : environment['HIGHWATER_PASSWORD'];
  return overlaid;
}

export function requireProfile({ profiles }: SavedProfiles, name: string): Profile {
  const profile = profiles.get(name);
  if (profile !== undefined) return profile;
  const hint =
    profiles.size === 0
      ? 'create it with "highwater profile set"'
      : `expected one of ${[...profiles.keys()].join(', ')}`;
  throw new UsageError(`unknown profile ${JSON.stringify(name)}: ${hint}`);
}

export function loadProfiles(environment: Environment): SavedProfiles {
  const path = profilesPath(environment);
  if (path === undefined || !existsSync(path)) return { current: undefined, profiles: new Map() };
  const saved = parseProfiles(readFileSync(path, 'utf8'));
  if (typeof saved === 'string') throw new UsageError(`${path}: ${saved}. Fix or delete the file.`);
  return saved;
}

export function saveProfiles(environment: Environment, { current, profiles }: SavedProfiles): void {
  const path = profilesPath(environment);
  if (path === undefined) throw new UsageError('cannot save profiles: set HOME or XDG_CONFIG_HOME');
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  const text = JSON.stringify({ current, profiles: Object.fromEntries(profiles) }, undefined, 2);
  const temporary = `${path}.${process.pid}.tmp`;
  writeFileSync(temporary, `${text}\n`, { mode: 0o600, flush: true });
  renameSync(temporary, path);
}

/** Returns the profiles, or a description of the problem that quotes no value: it could be a token. */
export function parseProfiles(text: string): SavedProfiles | string {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch {
    return 'invalid JSON';
  }
  if (!isObject(parsed) || !isObject(parsed['profiles']))
    return 'expected an object named "profiles"';
  const { current } = parsed;
  if (current !== undefined && typeof current !== 'string')
    return '"current" must be a profile name';
  const profiles = new Map<string, Profile>();
  for (const [name, fields] of Object.entries(parsed['profiles'])) {
    if (!isObject(fields) || fields['brokers'] === undefined)
      return `profile "${name}" has no "brokers"`;
    const profile: Record<string, string> = {};
    for (const [field, value] of Object.entries(fields)) {
      if (!profileVariables.has(field) || typeof value !== 'string')
        return `invalid field "${field}" in profile "${name}": expected strings named ${[...profileVariables.keys()].join(', ')}`;
      profile[field] = value;
    }
    profiles.set(name, profile);
  }
  return { current, profiles };
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function profilesPath({ XDG_CONFIG_HOME = '', HOME, APPDATA }: Environment): string | undefined {
  const directory = XDG_CONFIG_HOME || (HOME === undefined ? APPDATA : join(HOME, '.config'));
  return directory === undefined ? undefined : join(directory, 'highwater', 'profiles.json');
}
