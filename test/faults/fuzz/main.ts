/** Entry point of `npm run suite -- fuzz`. */
import { parseToolOptions } from '../../../bench/harness/tool-options.ts';
import { fuzzTargets } from './registry.ts';
import { FuzzFailure, runFuzz } from './runner.ts';

const usage = `Fuzzes a decoder, a running node or the public API.

  npm run suite -- fuzz TARGET [--seconds S] [--seed N] [--runs R]
  npm run suite -- fuzz --list   print the names of all targets

Targets: ${Object.keys(fuzzTargets).join(', ')};
network: malformed traffic on every port of a real node under load;
calls: well-formed requests with unusual values against a simulated cluster.`;

/** Generous, so that a pause on a busy machine is not reported as a failure. */
const maxInputMs = 1_000;

async function main(): Promise<number> {
  const { values, positionals } = parseToolOptions(usage, {
    allowPositionals: true,
    options: {
      seconds: { type: 'string' },
      seed: { type: 'string' },
      runs: { type: 'string' },
      list: { type: 'boolean' },
    },
  });
  if (values.list === true) {
    console.log([...Object.keys(fuzzTargets), 'network', 'calls'].join('\n'));
    return 0;
  }
  const load = fuzzTargets[positionals[0] ?? ''];
  const seed = Number(values.seed ?? Date.now() % 1_000_000_000);
  if (positionals[0] === 'network')
    return runNetworkFuzzer({ seed, seconds: Number(values.seconds ?? 60) });
  if (positionals[0] === 'calls')
    return runApiFuzzer({ seed, seconds: Number(values.seconds ?? 30) });
  if (load === undefined) {
    console.error(usage);
    return 2;
  }
  const target = await load();
  const runs = Number(values.runs ?? Number.MAX_SAFE_INTEGER);
  const seconds = Number(values.seconds ?? (values.runs === undefined ? 30 : 86_400));
  const end = performance.now() + seconds * 1000;
  console.log(`${target.name}: seed ${seed}`);
  try {
    const shouldStop = () => performance.now() > end;
    const tried = await runFuzz(target, { seed, runs, shouldStop, maxInputMs });
    console.log(`${target.name}: ${tried} inputs, no failures`);
    return 0;
  } catch (caught) {
    if (!(caught instanceof FuzzFailure)) throw caught;
    console.error(caught.message);
    return 1;
  }
}

async function runNetworkFuzzer(options: {
  readonly seed: number;
  readonly seconds: number;
}): Promise<number> {
  const { fuzzNetwork } = await import('./network/network-fuzzer.ts');
  console.log(`network: seed ${options.seed}`);
  const { attacks, acknowledged, longestGapMs, bytes, violations } = await fuzzNetwork(options);
  console.log(`attacks: ${[...attacks].map(([name, count]) => `${name} ${count}`).join(', ')}`);
  const [before, peak, after] = [bytes.before, bytes.peak, bytes.after].map((count) =>
    (count / 1024 / 1024).toFixed(0),
  );
  console.log(`memory: ${before} MiB after warm-up, ${peak} MiB peak, ${after} MiB at the end`);
  console.log(`${acknowledged} records acknowledged, longest pause ${longestGapMs.toFixed(0)} ms`);
  for (const violation of violations) console.error(violation);
  return violations.length === 0 ? 0 : 1;
}

async function runApiFuzzer(options: {
  readonly seed: number;
  readonly seconds: number;
}): Promise<number> {
  const { fuzzApi } = await import('./calls/api-fuzzer.ts');
  const end = performance.now() + options.seconds * 1000;
  let { seed } = options;
  let failed = 0;
  do {
    const { violations } = await fuzzApi(seed);
    for (const violation of violations) console.error(`seed ${seed}: ${violation}`);
    if (violations.length > 0) failed++;
    seed++;
  } while (performance.now() < end);
  console.log(`calls: seeds ${options.seed} to ${seed - 1}, of which ${failed} failed`);
  return failed === 0 ? 0 : 1;
}

process.exitCode = await main();
