/**
 * Worker process: runs the seeds that its parent requests, one at a time, and sends back the
 * results.
 */
import { runTimed, type SeedRequest } from './seed-run.ts';

let last = Promise.resolve();
process.on('message', (request: SeedRequest) => {
  last = last.then(async () => {
    const result = await runTimed(request.run, request.seed);
    // Only failed runs need their trace.
    const tail = result.violation === undefined ? [] : result.tail;
    process.send?.({ ...result, tail });
  });
});
process.on('disconnect', () => process.exit());
