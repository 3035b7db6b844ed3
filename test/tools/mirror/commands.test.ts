/** The mirror's commands between two clusters that require a password. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { commands } from '../../../tools/cli/command-table.ts';
import { runCommandLine } from '../../../tools/lib/command-line/command-line.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import {
  type LoginNode,
  password,
  startLoginNode,
} from '../../broker/security/login/login-node.ts';
import { acl } from '../../support/acls.ts';
import { runHighwater } from '../../support/backup-commands.ts';

const patiently = { timeout: 30_000 };
const sourcePassword = 'source-secret';
let source: LoginNode;
let target: LoginNode;
let environment: Record<string, string>;

beforeAll(async () => {
  [source, target] = await Promise.all([startLoginNode(), startLoginNode()]);
  environment = {
    HIGHWATER_BROKERS: target.address,
    HIGHWATER_USER: 'root',
    HIGHWATER_PASSWORD: password,
    KAFKA_PASSWORD: sourcePassword,
  };
  const { admin } = source.root;
  await admin.users.set('mirror', { password: sourcePassword });
  await admin.acls.alter({
    add: [
      ...['read topic shop', 'describe-configs topic shop', 'describe group billing'].map((right) =>
        acl(right, { principal: 'User:mirror' }),
      ),
      ...['write topic shop', 'alter cluster'].map((right) =>
        acl(right, { principal: 'User:app' }),
      ),
    ],
  });
  await admin.createTopic({ name: 'shop', partitions: 1 });
  await source.root.producer().sendBatch(['a', 'b'].map((value) => ({ topic: 'shop', value })));
  await source.root.groups.reset('billing', { topic: 'shop', to: { offset: 1n } });
});
afterAll(() => Promise.all([source.stop(), target.stop()]));

const from = (): string => `--from ${source.address} --from-user mirror`;
const run = (line: string) => runHighwater(`mirror ${line.replace('FROM', from())}`, environment);

it.each([
  ['run FROM', 2, '--topics is required'],
  ['run FROM --topics *', 2, "or '.*' for all"],
  ['run FROM --topics shop --skip shop', 2, 'such as orders/0@1200'],
  ['run FROM --topics shop --config guard.lock=mine', 2, 'cannot set guard.lock'],
  ['run FROM --topics orders', 1, 'never overwritten'],
  ['check FROM', 4, 'Not copied: the progress of queues and share groups, and locks'],
  ['check FROM --topics shop --replication-factor 3', 4, 'topic "shop" cannot be copied'],
  ['check FROM --topics shop', 0, 'the offsets of 1 group: billing'],
  [
    'check FROM --topics shop',
    0,
    'Not copied: ACLs: the source is a Highwater cluster, which may hide',
  ],
  ['status FROM', 1, 'start one with "highwater mirror run"'],
  ['promote --topics orders --force', 1, 'no topic that matches --topics is a mirror'],
])('mirror %s exits with %i, and says: %s', async (line, code, message) => {
  expect(await run(line)).toEqual({ code, output: expect.stringContaining(message) as unknown });
});

it('refuses a wrong password without printing it, and a source that is this cluster', async () => {
  const refused = await runHighwater(`mirror check ${from()}`, {
    ...environment,
    KAFKA_PASSWORD: 'wrong-secret',
  });
  expect(refused.output).toMatch(/UNAUTHENTICATED/);
  expect(refused.output).not.toContain('wrong-secret');
  const itself = await runHighwater(`mirror check --from ${target.address} --from-user root`, {
    ...environment,
    KAFKA_PASSWORD: password,
  });
  expect(itself.output).toContain('this very cluster');
});

it('refuses to copy ACLs to a cluster that would not enforce them', async () => {
  await using open = await startDevCluster({ nodes: 1 });
  const line = `mirror run ${from()} --topics shop --acls -b ${open.brokers.join()}`;
  expect(await runHighwater(line, { KAFKA_PASSWORD: sourcePassword })).toEqual({
    code: 1,
    output: expect.stringContaining('does not enforce ACLs') as unknown,
  });
});

it('signs in to a source with PLAIN over TLS, if it can verify the certificate', async () => {
  const pem = (name: string) => packagePath(`test/proto/rpc/grpc/certificates/${name}.pem`);
  const settings = {
    'tls-cert': pem('server'),
    'tls-key': pem('server.key'),
    'super-user': 'mirror',
    'super-user-password': sourcePassword,
  };
  await using secure = await startDevCluster({ nodes: 1, settings });
  const line = `check --from ${secure.brokers.join()} --from-user mirror --from-mechanism PLAIN --from-tls`;
  expect((await run(line)).output).toContain('certificate');
  expect((await run(`${line} --from-tls-ca ${pem('authority')}`)).output).toContain(
    'no topic of the source matches',
  );
});

it('copies records, offsets and ACLs with only the documented rights, and ends once they are promoted', {
  tags: 'slow',
}, async () => {
  const [port] = await freePorts(1);
  let log = '';
  const sink = {
    write: (text: Uint8Array | string) => Boolean((log += text.toString())),
    once() {},
  };
  const host = {
    out: sink,
    err: sink,
    signal: new AbortController().signal,
    environment,
    version: () => '',
  };
  const line = `mirror run ${from()} --topics shop --acls --rate 1MB --interval 100ms --metrics-listen 127.0.0.1:${port}`;
  const ended = runCommandLine(line.split(' '), commands, host);
  const metrics = async () => (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  await expect.poll(() => log, patiently).toContain('may hide denials');
  expect(await target.root.admin.acls.list({ principal: 'User:app' })).toEqual([]);
  await source.root.admin.acls.alter({ add: [acl('alter cluster', { principal: 'User:mirror' })] });
  await expect
    .poll(metrics, patiently)
    .toMatch(/problems 0.*lag_records\{topic="shop",partition="0"\} 0.*age_seconds \d/s);
  expect(await run('status FROM')).toMatchObject({
    code: 0,
    output: expect.stringContaining('caught up') as unknown,
  });
  expect(await run('verify FROM')).toMatchObject({
    code: 0,
    output: expect.stringContaining('2 equal records') as unknown,
  });
  const rights = async () =>
    (await target.root.admin.acls.list({ principal: 'User:app' })).map(
      ({ operation }) => operation,
    );
  await expect.poll(rights, patiently).toEqual(['write']);
  await source.root.admin.acls.alter({
    remove: [acl('write topic shop', { principal: 'User:app' })],
  });
  await expect.poll(rights, patiently).toEqual([]);

  await target.root.groups.reset('hidden', { topic: 'shop', to: { offset: 1n } });
  expect(await run('promote FROM --topics shop --settle 0s'), 'hidden is not deleted').toEqual({
    code: 1,
    output: expect.stringMatching(/"hidden" cannot be copied.*AUTHORIZATION_FAILED/) as unknown,
  });
  await target.root.groups.delete('hidden');
  expect(await run('promote FROM --topics shop --settle 0s')).toMatchObject({ code: 0 });
  expect(await ended).toBe(0);
  expect((await target.root.groups.describe('billing')).partitions[0]?.committedOffset).toBe(1n);
  expect(log + JSON.stringify(target.logLines)).not.toMatch(/source-secret|restoreRecords/);
});

it('promotes without a source only by force, and says what may be missing', async () => {
  const [port] = await freePorts(1);
  await target.root.admin.createTopic({ name: 'orphan', config: { 'guard.lock': '__mirroring' } });
  const line = `promote --from 127.0.0.1:${port} --topics orphan`;
  expect(await run(line)).toMatchObject({
    code: 3,
    output: expect.stringContaining('add --force') as unknown,
  });
  const { code, output } = await run(`${line} --force`);
  expect(output).toMatch(
    /Left out: orphan\/0 lacks any records .* from offset 0 on.*Promoted 1 topic/s,
  );
  expect(code).toBe(6);
  expect((await target.root.producer().send({ topic: 'orphan', value: '' })).offset).toBe(0n);
});
