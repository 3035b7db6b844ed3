/** One instance of a schedule, which runs until it is killed. Its client ID is its process ID. */
import { connect } from '../../client/index.ts';
import { everySecond } from './schedule-audit.ts';

process.once('disconnect', () => process.exit());
const hw = await connect({
  brokers: process.argv.slice(2),
  clientId: String(process.pid),
  connectTimeoutMs: 60_000,
  logger: false,
});
await hw.schedule('beat', { ...everySecond, ttlMs: 2_000 });
