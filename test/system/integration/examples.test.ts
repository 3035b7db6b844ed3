/** Runs the programs in docs/examples and checks their output. */
import { execSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { runIn } from '../../support/projects.ts';

const folder = fileURLToPath(new URL('../../../docs/examples/', import.meta.url));

/** These examples fail on purpose. */
const expectedWarnings: Record<string, readonly string[]> = {
  'once-in-a-database.ts': [1, 2, 3].map(() => 'HIGHWATER_HANDLER_FAILED'),
  'bulk-insert.ts': ['HIGHWATER_DEAD_LETTER'],
};

it.each([
  [
    'singleton-worker.ts',
    [
      'a leads from invoice 1',
      'b leads from invoice 4',
      'a lost the lock',
      '1 pen, 2 ink, 3 pad, 4 cup, 5 tea',
    ],
  ],
  ['schedule.ts', ['report at +0 s', 'report at +1 s', 'report at +2 s']],
  ['transactions.ts', ['aborted: Error: insufficient funds', 'alice paid 10', 'bob paid 3']],
  [
    'job-queue.ts',
    [
      'sent welcome on attempt 2',
      'sent reminder on attempt 1',
      'dead: NonRetriableError: no such template',
      'sent invoice after a redrive',
    ],
  ],
  ['bulk-insert.ts', ['1999 rows', 'dead: {"id":700,"item":""}']],
  ['first-queue.ts', ['sent to ann@example.com']],
  [
    'retries.ts',
    [
      expect.stringContaining('"code":"HIGHWATER_DEAD_LETTER"'),
      'handled: 1, retries: 2, dead letters: 1',
    ],
  ],
  ['integrations/fastify.ts', ['count -1: 400', 'count 2: 202', 'billed ann for 2 pen']],
  [
    'integrations/protobuf-and-avro.ts',
    [
      'protobuf 0000000003000a0370656e1002: 2 pen',
      'avro 00000000010670656e: 1 pen',
      'avro 00000000020670656e04: 2 pen',
    ],
  ],
  ['quick-start.ts', ['written at offset 0, in sync: 3 replicas', 'read customer-7: 2 book']],
  [
    'consumer-group.ts',
    [
      'two members share the partitions',
      'one member was killed; the other holds every partition',
      'all 300 records were handled',
    ],
  ],
  [
    'ordered-per-key.ts',
    [expect.stringMatching(/^12 accounts in order, up to [2-8] at once$/), 'left to handle: 0'],
  ],
  [
    'once-in-a-database.ts',
    [
      ...[1, 2, 3].map((instance) => `instance ${instance}: crashed after its transaction`),
      '200 orders, 200 bills; 3 were redelivered',
    ],
  ],
  [
    'across-regions.ts',
    [
      ...['leader', 'semi-sync', 'all'].map(
        (acks) => expect.stringMatching(`^acks=${acks} took \\d+ ms$`) as string,
      ),
      'with node 2 cut off, nodes 1 and 3 stored the record',
    ],
  ],
  [
    'read-your-writes.ts',
    [
      'written at offset 0; the token has grown: true',
      expect.stringMatching(/^node \d is a follower and served ann: blue$/),
    ],
  ],
  [
    'outbox.ts',
    [
      'the second pen was refused, and left no event',
      'the relay crashed after its send',
      'event 1: ann ordered pen',
      'event 1: a repeat',
      'event 2: ann ordered ink',
    ],
  ],
  [
    'server-sent-events.ts',
    [
      'event 1: "1:0"',
      'two goals while the browser is offline',
      'event 2: "1:1"',
      'event 3: "2:1"',
    ],
  ],
  ['stock-grpc-client.ts', ['wrote offsets 0 to 1', 'fetched book, lamp; next offset 2']],
])('example %s prints the expected output', async (program, lines) => {
  const { code, out, err } = await run([program]);
  expect(err.match(/HIGHWATER_\w+/g) ?? []).toEqual(expectedWarnings[program] ?? []);
  expect(err.split('\n').filter((line) => !/^$|HIGHWATER_|--trace-warnings/.test(line))).toEqual(
    [],
  );
  expect(out.trimEnd().split('\n')).toEqual(lines);
  expect(code).toBe(0);
});

it("the NestJS example, compiled as the examples' README says, prints the expected output", () => {
  const command = /`(npx esbuild .*)`/.exec(readFileSync(`${folder}README.md`, 'utf8'))?.[1];
  expect(execSync(String(command), { cwd: folder, encoding: 'utf8' })).toBe(
    'billed ann for 2 pen\n',
  );
});

it('the examples and integrations type-check', async () => {
  const { code, out } = await run(['../../node_modules/.bin/tsc', '-p', '.']);
  expect(out).toBe('');
  expect(code).toBe(0);
});

it('the node:test example passes', async () => {
  const { code, out } = await run(['--test', 'failover.node.test.ts']);
  expect(out).toMatch(/pass 1\b/);
  expect(code).toBe(0);
});

it('the vitest example passes', async () => {
  const vitest = fileURLToPath(new URL('../../../node_modules/vitest/vitest.mjs', import.meta.url));
  const { code, out } = await run([vitest, 'run']);
  expect(out).toMatch(/1 passed/);
  expect(code).toBe(0);
});

function run(args: readonly string[]) {
  return runIn(folder, process.execPath, args);
}

it('the transactions guide shows only code that its example runs', () => {
  const guide = readFileSync(`${folder}../client/transactions.md`, 'utf8');
  const example = readFileSync(`${folder}transactions.ts`, 'utf8');
  expect.hasAssertions();
  for (const [, snippet] of guide.matchAll(/```ts\n(.*?)```/gs)) expect(example).toContain(snippet);
});

it.each([
  ['queues.md', 'first-queue.ts', 'const mail = defineQueue'],
  ['consume.md', 'bulk-insert.ts', 'await consumer.run((records)'],
  ['typed-topics.md', 'integrations/schema-registry/orders.ts', 'function avroCodec'],
])('%s shows the code that %s runs', (page, program, start) => {
  const guide = readFileSync(`${folder}../client/${page}`, 'utf8');
  const snippet = guide.slice(guide.indexOf(start)).split('```')[0] ?? '';
  expect(snippet).toContain(start);
  expect(readFileSync(folder + program, 'utf8')).toContain(snippet);
});
