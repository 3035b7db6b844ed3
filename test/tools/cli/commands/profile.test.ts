import { mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  profileDeleteCommand,
  profileListCommand,
  profileSetCommand,
  profileUseCommand,
} from '../../../../tools/cli/commands/profile.ts';
import { topicListCommand } from '../../../../tools/cli/commands/topic.ts';
import type { Command } from '../../../../tools/lib/command-line/command.ts';
import { applyProfile } from '../../../../tools/lib/command-line/profiles.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { runSimulated } from '../../../client/support/run-command.ts';

async function withProfile() {
  const cluster = new FakeCluster();
  const home = mkdtempSync(join(tmpdir(), 'highwater-profile-'));
  onTestFinished(() => {
    rmSync(home, { recursive: true });
    return cluster.close();
  });
  const run = (command: Command, line = '') =>
    runSimulated(cluster, command, line, { environment: { HOME: home } });
  const brokers = cluster.addresses.join();
  await run(profileSetCommand, `prod -b ${brokers} --token secret`);
  return { run, home, brokers, file: join(home, '.config/highwater/profiles.json') };
}

describe('highwater profile', () => {
  it('connects with a named or current profile until it is deleted', async () => {
    const { run } = await withProfile();
    expect(await run(topicListCommand, '--profile prod')).toMatchObject({ code: 0 });
    expect((await run(topicListCommand, '--profile prd')).err).toContain(
      'unknown profile "prd": expected one of prod',
    );
    await run(profileUseCommand, 'prod');
    expect(await run(topicListCommand)).toMatchObject({ code: 0 });
    await run(profileDeleteCommand, 'prod');
    expect(await run(topicListCommand)).toMatchObject({ code: 3 });
  });

  it('keeps the token private', async () => {
    const { run, file } = await withProfile();
    expect(statSync(file).mode & 0o777).toBe(0o600);
    expect((await run(profileListCommand, '--json')).out).toContain('"token":true');
  });

  it('does not use the token of one cluster for another, unless flags name both', async () => {
    const { run, home } = await withProfile();
    await run(profileSetCommand, 'dev -b dev:9092');
    const tokenFor = (flags: Record<string, string>, variables: Record<string, string>) =>
      applyProfile({
        environment: { HOME: home, ...variables },
        option: (name) => flags[name],
        has: (name) => name in flags,
      })['HIGHWATER_TOKEN'];
    expect(tokenFor({}, { HIGHWATER_PROFILE: 'prod' })).toBe('secret');
    expect(tokenFor({ brokers: 'other:9092' }, { HIGHWATER_PROFILE: 'prod' })).toBeUndefined();
    expect(tokenFor({ brokers: 'other:9092', profile: 'prod' }, {})).toBe('secret');
    const exported = { HIGHWATER_TOKEN: 'exported' };
    expect(tokenFor({ profile: 'dev' }, exported)).toBe('exported');
    expect(
      tokenFor({ profile: 'dev' }, { ...exported, HIGHWATER_BROKERS: 'other:9092' }),
    ).toBeUndefined();
  });

  it('does not use the saved password when --user names someone else', async () => {
    const { home, file, brokers } = await withProfile();
    const prod = { brokers, user: 'admin', password: 'saved' };
    writeFileSync(file, JSON.stringify({ current: 'prod', profiles: { prod } }));
    const passwordFor = (user: string) =>
      applyProfile({
        environment: { HOME: home, HIGHWATER_PASSWORD: 'exported' },
        option: (name) => (name === 'user' ? user : undefined),
        has: (name) => name === 'user',
      })['HIGHWATER_PASSWORD'];
    expect(['admin', 'shop'].map(passwordFor)).toEqual(['saved', 'exported']);
  });

  it('reports a malformed file, and does not read it when --brokers is given', async () => {
    const { run, file, brokers } = await withProfile();
    writeFileSync(file, '{');
    expect((await run(topicListCommand)).err).toContain(`${file}: invalid JSON`);
    expect(await run(topicListCommand, `-b ${brokers}`)).toMatchObject({ code: 0 });
  });
});
