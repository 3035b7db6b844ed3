/** One contender of the lock workload. It reports to its parent, and runs until it is killed. */
import { connect } from '../../../../client/index.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../../../proto/runtime/node/node-random.ts';
import { Contender } from '../../../support/locks/contender.ts';
import { application } from '../logins.ts';

process.once('disconnect', () => process.exit());
await new Contender({
  client: await connect({
    brokers: process.argv.slice(2),
    connectTimeoutMs: 300_000,
    logger: false,
    ...application,
  }),
  clock: nodeClock,
  random: nodeRandom,
  signal: new AbortController().signal,
  // Unlike `performance.now()`, this has the same origin in every process.
  now: () => Number(process.hrtime.bigint() / 1_000n) / 1_000,
  record: (event) => process.send?.(event),
}).run();
