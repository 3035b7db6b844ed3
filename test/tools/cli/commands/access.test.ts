import { readFileSync } from 'node:fs';
import { Readable } from 'node:stream';
import { beforeAll, describe, expect, it } from 'vitest';
import { packagePath } from '../../../../proto/runtime/node/package-files.ts';
import { commands } from '../../../../tools/cli/command-table.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';
import { runText } from '../../../client/support/run-command.ts';

let brokers: readonly string[];

beforeAll(async () => {
  const cluster = await startDevCluster({ nodes: 1 });
  brokers = cluster.brokers;
  return () => cluster[Symbol.asyncDispose]();
});

async function run(line: string, input = 'a password\n') {
  const command = await commands.find(({ name }) => line.startsWith(name))?.load();
  if (command === undefined) throw new Error(`unknown command: ${line}`);
  const stdin = Readable.from([Buffer.from(input)]);
  return runText(
    brokers,
    { ...command, run: (context) => command.run({ ...context, stdin }) },
    ...line.replaceAll("'", '').split(' ').slice(2),
  );
}

describe('highwater acl, user and quota', () => {
  it('run the examples of the access control page', async () => {
    const page = readFileSync(packagePath('docs/operations/access-control.md'), 'utf8');
    let printed = '';
    for (const [, line = ''] of page.matchAll(/^highwater (.*)$/gm)) {
      const { code, out, err } = await run(line);
      expect(code, `${line}: ${err}`).toBe(0);
      printed += out + err;
    }
    expect(printed).toMatch(/User:shop +allow +write +topic +shop\.\*/);
    expect(printed).toMatch(/shop +SCRAM-SHA-256 SCRAM-SHA-512/);
    expect(printed).toMatch(/User:shop +10,?000,?000/);
    expect(printed).toContain('ACLs have no effect until');
  });

  it('set and show request time', async () => {
    await run('quota set anna --request-time 0.5');
    expect((await run('quota list --json')).out).toContain('"requestPercentage":0.5');
    expect((await run('quota usage --requests')).code).toBe(0);
  });

  it.each([
    ['acl grant anna write --group g', 2, 'expected one of read, delete'],
    ['acl grant anna read --topic a --group g', 2, 'exactly one'],
    ['acl grant anna --role boss', 2, 'valid roles are'],
    ['acl revoke anna read --topic a', 1, 'no ACL matches exactly'],
    ['user set anna', 2, 'expected the password'],
    ['user delete nobody', 1, 'user "nobody" does not exist'],
    ['quota set anna --request-time half', 2, 'expected a percentage'],
    ['quota set anna', 2, 'expected --produce'],
  ])('explain why "%s" fails', async (line, code, message) => {
    expect(await run(line, '')).toMatchObject({
      code,
      err: expect.stringContaining(message) as unknown,
    });
  });
});
