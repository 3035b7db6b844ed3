/** The suites of the release and nightly checks. An interrupted run repeats its current step. */

import { folderSuites } from '../../suites.ts';
import { previousCommit } from '../builds.ts';
import { projectFiles } from '../repository.ts';

export interface Step {
  readonly name: string;
  /** For bash, in the repository's root. */
  readonly command: string;
}

export interface Suite {
  readonly name: string;
  /** Commands that install what the steps need. If one fails, the suite is not run. */
  readonly installs?: readonly string[];
  readonly steps: readonly Step[];
}

const apt = (packages: string): string =>
  `dpkg -s ${packages} >/dev/null 2>&1 || (apt-get update -q && apt-get install -q -y --no-install-recommends ${packages})`;
const conda = (name: string): string =>
  `test -d "$TEST_TOOLS/${name}/bin" || npm run -s install-optional -- ${name}`;
const previousVersion = `(cd "$TEST_TOOLS/previous-version" && test -d dist && git rev-parse HEAD | grep ^${previousCommit}) || npm run -s install-optional -- previous-version`;
const grpcurl =
  'command -v grpcurl || GOBIN="$TEST_TOOLS/bin" go install github.com/fullstorydev/grpcurl/cmd/grpcurl@v1.9.4';
const localBase = 'localhost/highwater-base';
const baseImage = `test -n "$BASE_IMAGE" || STORAGE_DRIVER=vfs buildah inspect ${localBase} >/dev/null || test/system/image/make-base.sh`;

/** Runs a command in a new clone of the current commit. A failure keeps the clone, and its evidence. */
const inClone = (command: string): string =>
  `clone=$(mktemp -d) && echo "$clone" && git clone -q . "$clone" && (cd "$clone" && ${command}) && rm -rf "$clone"`;

/** One step for each test file of a suite that has a folder. */
function testFiles(name: string, prefix = ''): Step[] {
  const folder = `${folderSuites.get(name)?.folder}/`;
  const paths = projectFiles().filter(
    (path) => path.startsWith(folder) && path.endsWith('.test.ts'),
  );
  if (paths.length === 0) throw new Error(`the suite ${name} has no test files`);
  return paths.map((path) => ({
    ...step(name, path, prefix),
    name: `${name}/${path.slice(folder.length, -'.test.ts'.length)}`,
  }));
}

function step(name: string, args = '', prefix = ''): Step {
  return {
    name: `${name} ${args}`.trim(),
    command: `${prefix}npm run -s suite -- ${name} ${args}`,
  };
}

/** The others, `sim`, `mutants`, `compat` and `chaos`, are samples of suites that a release runs in full. */
const ciParts = ['static', 'slow', 'integration', 'browser', 'runtimes'];
const scaleCases = ['partitions', 'connections', 'groups', 'producers', 'transactional-ids'];

export function releaseSuites(): Suite[] {
  return [
    {
      name: 'ci',
      steps: [
        { name: 'ci/readme', command: inClone('.ci/run readme') },
        ...ciParts.map((part) => ({ name: `ci/${part}`, command: `.ci/run ${part}` })),
      ],
    },
    {
      name: 'upgrade',
      installs: [previousVersion],
      steps: testFiles('upgrade'),
    },
    { name: 'compat', installs: [conda('s3')], steps: testFiles('compat') },
    { name: 'disks', installs: [apt('e2fsprogs xfsprogs btrfs-progs')], steps: testFiles('disks') },
    {
      name: 'image',
      installs: [apt('buildah debootstrap'), baseImage],
      steps: testFiles('image', `BASE_IMAGE=\${BASE_IMAGE:-${localBase}} `),
    },
    { name: 'kubernetes', steps: testFiles('kubernetes') },
    {
      name: 'sim',
      steps: [
        step('sim', '--seeds 1..100'),
        step('sim', '--of damage --seeds 1..100'),
        step('sim', '--of operator --seeds 1..100'),
      ],
    },
    { name: 'sweep', steps: [step('sweep')] },
    {
      name: 'mutants',
      steps: [1, 2, 3].map((share) => step('mutants', `--share ${share}/3`)),
    },
    {
      name: 'chaos',
      steps: ['local', 'regions'].map((network) => step('chaos', `--network ${network}`)),
    },
    {
      name: 'soak',
      installs: [apt('chromium prometheus iproute2 curl vde-switch vde-wirefilter'), grpcurl],
      steps: testFiles('soak'),
    },
    { name: 'scale', steps: scaleCases.map((name) => step('scale', name)) },
    {
      name: 'floors',
      installs: [previousVersion],
      steps: ['replicate', 'produce', 'consume', 'failover', 'partitions'].map((bench) =>
        step('floors', bench, 'BENCH_BASELINE="$TEST_TOOLS/previous-version" '),
      ),
    },
  ];
}

/** Two hours of searches, from `seed` on, and the endurance hour. */
export function nightlySuites(seed: number): Suite[] {
  const simulate = (of: string, minutes: number): Step =>
    step('sim', `--of ${of} --minutes ${minutes} --seed ${seed}`);
  const everyTarget = `targets=$(npm run -s suite -- fuzz --list) && for target in $targets; do npm run -s suite -- fuzz "$target" --seconds 20 --seed ${seed} || exit; done`;
  return [
    {
      name: 'sim',
      steps: [
        simulate('cluster', 60),
        simulate('quorum', 3),
        simulate('backup', 10),
        simulate('damage', 10),
      ],
    },
    {
      name: 'chaos',
      steps: ['local', 'regions'].map((network, index) =>
        step('chaos', `--network ${network} --seed ${seed + index}`),
      ),
    },
    { name: 'damage', steps: [step('damage', `--seeds ${seed}..${seed + 299}`)] },
    { name: 'fuzz', steps: [{ name: 'fuzz', command: everyTarget }] },
    { name: 'endurance', steps: [step('endurance')] },
  ];
}
