/** Entry point of `npm run suite -- chaos`. */

import { parseToolOptions } from '../../../bench/harness/tool-options.ts';
import { networkPresets, parseNetwork } from '../../../tools/testing/network.ts';
import { summarizeViolations } from '../../support/evidence.ts';
import { type ChaosResult, runChaos } from './chaos-run.ts';
import { faults as faultsByName } from './injector.ts';
import { optionalWorkloads } from './workloads/catalog.ts';

const usage = `Injects random faults into a four-node cluster under load, then checks the client history.

  npm run suite -- chaos                           ten minutes of seed 1, with every workload
  npm run suite -- chaos --minutes 10 --seed 1..3  one run per seed; stops at the first failure

  --only FAULT,...   ${Object.keys(faultsByName).join(', ')}
  --workloads A,...  run only these beside the plain producers and readers, or none:
                     ${Object.keys(optionalWorkloads).join(', ')}
  --network NAME     ${Object.keys(networkPresets).join(', ')}
  --link LINK        change a link of that network, such as 1-3:80ms,jitter=5ms; repeatable

The kafka workload needs Python 3. Some workloads need a few minutes to be conclusive. Without --only, a run
of ten minutes or more goes on until it has reached every kind of damage, and fails if no batch was repaired.

Exits with 1 if a guarantee was broken, if a node crashed, if corruption went undetected, or if a fault
could not be completed. The nodes' data and logs, the client history and all violations are then in
test-results.`;

const { values } = parseToolOptions(usage, {
  options: {
    minutes: { type: 'string', default: '10' },
    seed: { type: 'string', default: '1' },
    only: { type: 'string' },
    workloads: { type: 'string' },
    network: { type: 'string', default: 'local' },
    link: { type: 'string', multiple: true, default: [] },
  },
});

/** Parses a single seed or an inclusive range such as `1..3`. */
function parseSeeds(text: string): string[] {
  const range = /^(\d+)\.\.(\d+)$/.exec(text);
  if (range === null) return [text];
  const [first, last] = [Number(range[1]), Number(range[2])];
  return Array.from({ length: Math.max(0, last - first + 1) }, (_, index) => String(first + index));
}

function formatReport(
  seed: string,
  { report, violations, counts, stats, repairs, summaries }: ChaosResult,
): string[] {
  const { ok, fail, info } = report.sends;
  const rate = ((100 * ok) / Math.max(1, ok + fail + info)).toFixed(1);
  const times = [...counts].sort(([a], [b]) => (a < b ? -1 : 1));
  return [
    `seed ${seed}: ${ok} acknowledged (${rate} %), ${fail} rejected, ${info} indeterminate; ${report.recordsRead} read`,
    `  ${counts.values().reduce((sum, count) => sum + count, 0)} faults: ${times.map(([name, count]) => `${name} ${count}`).join(', ')}`,
    `  ${stats.kills} kills, ${stats.diskExits} exits on disk errors, ${stats.diskOperationsHit} disk operations delayed or failed, ${stats.filesCorrupted} files corrupted`,
    `  ${repairs.batchRepairs} batch repairs of ${repairs.batches} batches, ${repairs.raftLogs} Raft logs repaired`,
    ...(stats.reached.size === 0
      ? []
      : [
          `  reached: ${Array.from(stats.reached, (entry) => entry.join(' '))
            .sort()
            .join(', ')}`,
        ]),
    ...summaries.map((summary) => `  ${summary}`),
    ...(violations.length === 0 ? ['  no lost, duplicated, reordered or phantom records'] : []),
    ...summarizeViolations(violations).map((line) => `  ${line}`),
  ];
}

const minutes = Number(values.minutes);
if (!(minutes > 0)) throw new Error(`--minutes ${values.minutes}: expected a number above 0`);
const only = values.only?.split(',');
const unknownFault = only?.find((name) => !(name in faultsByName));
if (unknownFault !== undefined)
  throw new Error(`--only: unknown fault "${unknownFault}"; see --help`);
const named = values.workloads === 'none' ? [] : values.workloads?.split(',');
const workloads = named ?? Object.keys(optionalWorkloads);
const unknownWorkload = workloads.find((name) => !(name in optionalWorkloads));
if (unknownWorkload !== undefined)
  throw new Error(`--workloads: unknown workload "${unknownWorkload}"; see --help`);
for (const seed of parseSeeds(values.seed)) {
  const startMs = performance.now();
  const log = (line: string): void => {
    const seconds = ((performance.now() - startMs) / 1000).toFixed(1).padStart(7);
    process.stderr.write(`${seconds} s  ${line}\n`);
  };
  const result = await runChaos({
    seed,
    minutes,
    log,
    workloads,
    network: parseNetwork(values.network, values.link),
    ...(only === undefined ? {} : { only }),
  });
  process.stdout.write(`${formatReport(seed, result).join('\n')}\n`);
  if (result.violations.length === 0) continue;
  process.exitCode = 1;
  const added = [
    named === undefined ? '' : ` --workloads ${values.workloads}`,
    ` --network ${values.network}`,
    ...values.link.map((link) => ` --link ${link}`),
  ].join('');
  process.stdout.write(
    `rerun: npm run suite -- chaos --minutes ${minutes} --seed ${seed}${added}\n`,
  );
  break;
}
