/** Entry point of `npm run suite -- damage`. */
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseToolOptions } from '../../../bench/harness/tool-options.ts';
import { type DamageKind, damageKinds } from '../../support/file-damage.ts';
import { DamageCluster } from './damage-cluster.ts';
import { prepareData, runTrial } from './trials.ts';

const usage = `Damages one file in a stopped node's real data directory, starts the node, and checks the result.

  npm run suite -- damage                   seeds 1 to 1000
  npm run suite -- damage --seeds 17        one trial
  npm run suite -- damage --seeds 1..50 --only flipped-bit --files meta/

  --only KIND,...  ${damageKinds.join(', ')}
  --files PREFIX   damage only files whose path in the data directory starts with this
  --workers N      trials at once, each on its own cluster; by default one per core, and at most 4

Each trial must end in a repair, a refusal to start that names the file and the fix, or no effect. A partition
without a second copy may also refuse to serve. Exits with 1 after a crash, a hang or a wrong read, and leaves
that trial's files in test-results. A seed fixes the choices, but the files differ a little between runs.`;

const { values } = parseToolOptions(usage, {
  options: {
    seeds: { type: 'string', default: '1..1000' },
    only: { type: 'string', default: damageKinds.join() },
    files: { type: 'string', default: '' },
    workers: { type: 'string', default: `${Math.min(availableParallelism(), 4)}` },
  },
});

const [, first, last = first] = /^(\d+)(?:\.\.(\d+))?$/.exec(values.seeds) ?? [];
if (!(Number(first) <= Number(last)))
  throw new Error(`--seeds ${values.seeds}: expected a number, or a range such as 1..1000`);
const kinds = values.only.split(',') as DamageKind[];
const unknown = kinds.find((kind) => !damageKinds.includes(kind));
if (unknown !== undefined) throw new Error(`--only: unknown kind "${unknown}"; see --help`);
const workers = Math.min(Number(values.workers), Number(last) - Number(first) + 1);
if (!(workers >= 1)) throw new Error(`--workers ${values.workers}: expected a number above 0`);

const root = mkdtempSync(join(tmpdir(), 'highwater-damage-'));
process.on('exit', () => rmSync(root, { recursive: true, force: true }));
// Most of a trial is the start of the damaged node, which inherits this.
process.env['NODE_COMPILE_CACHE'] ??= join(root, 'compile-cache');
const counts = new Map<string, number>();
let nextSeed = Number(first);

async function runTrials(cluster: DamageCluster): Promise<void> {
  const contents = await prepareData(cluster);
  for (let seed = nextSeed++; seed <= Number(last); seed = nextSeed++) {
    const result = await runTrial(cluster, contents, { seed, kinds, prefix: values.files });
    const { ending, kind, file, details, outcome, evidence } = result;
    counts.set(outcome, (counts.get(outcome) ?? 0) + 1);
    process.stdout.write(
      `seed ${seed}: ${ending}, ${kind} ${file} ${details}: ${outcome} ${evidence}\n`,
    );
    if (outcome === 'FAILED')
      cpSync(cluster.root, `test-results/damage-${seed}`, { recursive: true });
  }
}

await Promise.all((await DamageCluster.create(root, workers)).map(runTrials));
process.stdout.write(
  `${Array.from(counts, ([outcome, count]) => `${count} ${outcome}`).join(', ')}\n`,
);
process.exit(counts.has('FAILED') ? 1 : 0);
