/** Large changes pile up at a controller whose commit stalls (F36). */
import { expect, it } from 'vitest';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { startCluster } from '../scenarios/setup.ts';

const plain = {
  ...adminService.createTopic.request.decode(Buffer.alloc(0)),
  name: 'large',
  validateOnly: true,
};
const long = { ...plain, config: new Map([['retention.ms', 'x'.repeat(1_000_000)]]) };
const listed = {
  ...plain,
  assignment: Array.from({ length: 10_000 }, () => ({ replicas: [nodeId(2)] })),
};

it.each([
  ['bytes', long, 40],
  ['messages in a list', listed, 10],
])('changes of many %s are refused beyond a bound, and small ones not', async (_, large, count) => {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 3_000);
  const { time } = world;
  const channel = cluster.clientRuntime('own').connector.connect('host-2:9092', 'control');
  const ask = (request: typeof plain): Promise<string> =>
    channel.unary(adminService.createTopic, request, { deadlineMs: 30_000 }).then(
      () => 'done',
      ({ code }: HighwaterError) => code,
    );
  cluster.nodes[0]?.slowDown(3_000);
  const stalled = client.admin.createTopic({ name: 't', assignment: [[2]] });
  const answers: Promise<string>[] = [];
  for (let asked = 0; asked < count; asked++) {
    await time.advance(20);
    answers.push(ask(large));
  }
  await time.advance(20);
  const small = ask(plain);
  cluster.nodes[0]?.slowDown(0);
  const codes = await time.complete(Promise.all(answers), 30_000);
  expect(codes[0]).not.toBe('OVERLOADED');
  expect(codes.at(-1)).toBe('OVERLOADED');
  expect(await time.complete(small, 30_000)).not.toBe('OVERLOADED');
  await time.complete(stalled, 30_000);
  expect(await time.complete(ask(large), 30_000)).not.toBe('OVERLOADED');
});
