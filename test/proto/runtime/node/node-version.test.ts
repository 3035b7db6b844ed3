import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../../client/index.ts';
import { startCluster } from '../../../../tools/testing/index.ts';
import { readProjectFile } from '../../../support/repository.ts';

const { engines } = JSON.parse(readProjectFile('package.json')) as { engines: { node: string } };
const oldest = Number(engines.node.replace('>=', ''));

it.each([
  ['connect', () => connect({ brokers: ['127.0.0.1:1'] })],
  ['startCluster', () => startCluster()],
])('%s refuses a Node that is older than package.json allows', async (_, start) => {
  const setVersion = (value: string) =>
    void Object.defineProperty(process.versions, 'node', { value });
  const real = process.versions.node;
  onTestFinished(() => setVersion(real));
  setVersion(`${oldest - 1}.9.0`);
  await expect(start()).rejects.toMatchObject({
    code: 'UNSUPPORTED_VERSION',
    message: expect.stringContaining(
      `Node ${oldest} or later is required, but this is ${oldest - 1}.9.0`,
    ) as string,
  });
});
