import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { CredentialOptions } from '../../../../client/connection/credentials.ts';
import { queueService } from '../../../../proto/generated/highwater/v1/queue.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { acl } from '../../../support/acls.ts';
import { type LoginNode, password, startLoginNode } from '../../security/login/login-node.ts';

describe("a dead-letter route's owner", { tags: 'slow' }, () => {
  let node: LoginNode;
  let tokens: string;

  beforeAll(async () => {
    const folder = mkdtempSync(join(tmpdir(), 'highwater-route-'));
    tokens = join(folder, 'tokens');
    writeFileSync(tokens, 'old robot admin');
    node = await startLoginNode({ 'tokens-file': tokens });
    await node.root.admin.createTopic({ name: 'dead', partitions: 1 });
    await node.root.admin.acls.alter({
      add: [acl('all group *'), acl('write topic dead', { host: '127.0.0.1' })],
    });
    return () => node.stop().finally(() => rmSync(folder, { recursive: true }));
  });

  async function createQueue(name: string, credentials: CredentialOptions) {
    const client = await node.connect(credentials);
    onTestFinished(() => client.close());
    await client.admin.createQueue({ name, topics: ['orders'], deadLetter: 'dead' });
    return client;
  }

  const blockedReason = async (name: string) =>
    (await node.root.admin.describeQueue(name)).deadLetterBlockedReason;

  it('may change its password, but loses the route when it is deleted', async () => {
    const { users } = node.root.admin;
    await users.set('tenant', { password });
    await createQueue('a', { user: 'tenant', password });
    await users.set('tenant', { password: 'another' });
    expect(await blockedReason('a')).toBeUndefined();
    await users.delete('tenant');
    expect(await blockedReason('a')).toContain('no longer exists');
  });

  it('has the roles that the tokens file gives it now', async () => {
    await createQueue('b', { token: 'old' });
    const reasonWith = (text: string) => {
      writeFileSync(tokens, text);
      node.runtime.reload();
      return blockedReason('b');
    };
    expect(await reasonWith('new robot admin')).toBeUndefined();
    expect(await reasonWith('new robot none')).toContain('lacks the write permission');
    expect(await reasonWith('new other admin')).toContain('no longer exists');
  });

  it('can be restored if it has the longest name that a user may have', async () => {
    const name = '€'.repeat(limits.maxClientIdBytes);
    await node.root.admin.users.set(name, { password });
    await node.root.context.calls.change(queueService.createQueue, {
      requestId: '',
      name: 'restored',
      config: new Map([
        ['queue.topics', 'orders'],
        ['errors.deadletterqueue.topic.name', 'dead'],
      ]),
      validateOnly: false,
      routeOwner: { name, source: 'users', host: '127.0.0.1' },
    });
    expect((await node.root.admin.describeQueue('restored')).deadLetterOwner).toContain(name);
  });

  it('can be named only by an administrator', async () => {
    await node.root.admin.users.set('tenant', { password });
    const tenant = await createQueue('c', { user: 'tenant', password });
    const assign = ({ context }: typeof tenant, name: string) =>
      context.calls.change(queueService.alterQueue, {
        requestId: '',
        name: 'c',
        set: new Map([['queue.topics', 'orders']]),
        reset: [],
        routeOwner: { name, source: 'super-user', host: '' },
      });
    await expect(assign(tenant, 'root')).rejects.toThrow('alter permission on the cluster');
    await assign(node.root, 'former');
    expect(await blockedReason('c')).toMatch(/"former".*no longer exists/);
    await assign(node.root, 'root');
    expect(await blockedReason('c')).toBeUndefined();
  });
});
