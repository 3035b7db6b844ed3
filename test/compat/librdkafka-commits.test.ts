/** Offset commits of librdkafka that name a member only in part. */
import { expect, it } from 'vitest';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { ProcessCluster } from '../../tools/testing/process-cluster.ts';
import { installPython, runCommand, skipWithout } from './toolchains.ts';

it.for([
  [
    'a member that outlasts max.poll.interval.ms cannot commit its transaction',
    'evicted',
    { successor: 'committed', slow: 'UNKNOWN_MEMBER_ID', outputs: 10 },
  ],
  ['a KIP-848 consumer that assigns its own partitions can commit', 'assigned', { offset: 7 }],
] as const)('%s', async ([, name, expected], context) => {
  skipWithout(context, 'python3');
  const python = await installPython(packagePath('docs/examples/kafka/python/requirements.txt'));
  const cluster = await ProcessCluster.start({ nodes: 1 });
  context.onTestFinished(() => cluster.stop());
  const program = packagePath('test/compat/librdkafka/commits.py');
  const output = await runCommand(python, [program, cluster.brokers.join(), name]);
  expect(JSON.parse(output)).toEqual(expected);
});
