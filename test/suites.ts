/** Every test suite. `run.ts` runs them, and `vitest.config.ts` makes a project of each folder. */

interface ProgramSuite {
  readonly summary: string;
  /** For `sh`, in the repository's root. The user's arguments are appended. */
  readonly command: string;
}

/** Vitest files that run one at a time, because one cluster of processes keeps two cores busy. */
interface FolderSuite {
  readonly summary: string;
  readonly folder: string;
  /** For each test. */
  readonly timeoutMinutes: number;
}

export type Suite = ProgramSuite | FolderSuite;

const compiled = (program: string): string => `npm run -s compile && node ${program}`;
const releaseCheck = '(test -d node_modules || npm ci) && node test/support/release/run.ts';

export const suites: Readonly<Record<string, Suite>> = {
  fast: {
    summary: 'The fast tests of every feature: the same as npm test',
    command: 'npm test --',
  },
  slow: {
    summary: 'The tests with the tag "slow", which npm test leaves out',
    command:
      'vitest run --project shared --project isolated --tagsFilter slow --reporter ./test/support/tag-reporter.ts',
  },
  sim: { summary: 'Random seeds of the cluster simulator', command: 'node test/sim/run.ts' },
  integration: {
    summary: 'Real clusters under faults and load, the examples and the packed packages',
    folder: 'test/system/integration',
    timeoutMinutes: 5,
  },
  browser: {
    summary: 'The web console and the lab. Needs Chromium',
    folder: 'test/system/browser',
    timeoutMinutes: 2,
  },
  runtimes: {
    summary: 'The packed packages on Bun and Deno. Needs both',
    folder: 'test/system/runtimes',
    timeoutMinutes: 2,
  },
  upgrade: {
    summary: 'A rolling upgrade from the previous version. Needs a build of it',
    folder: 'test/system/upgrade',
    timeoutMinutes: 25,
  },
  image: {
    summary: 'The container image. Needs root and buildah',
    folder: 'test/system/image',
    timeoutMinutes: 15,
  },
  kubernetes: {
    summary: 'The Helm chart on real kubelets. Needs root',
    folder: 'test/system/kubernetes',
    timeoutMinutes: 25,
  },
  soak: {
    summary: 'Long runs, repeated failovers, the whole README and the Compose file',
    folder: 'test/system/soak',
    timeoutMinutes: 75,
  },
  scale: {
    summary: 'Many partitions, connections, groups or IDs, through a kill and a restart',
    command: compiled('test/system/scale/run.ts'),
  },
  endurance: {
    summary: 'An hour of mixed traffic, in which resource use must level off',
    command: compiled('test/system/endurance/run.ts'),
  },
  compat: {
    summary: "Kafka's clients and tools, and a comparison with Kafka. Needs Java, Go and Python",
    folder: 'test/compat',
    timeoutMinutes: 15,
  },
  mutants: {
    summary: 'Deliberate bugs that the tests must catch',
    command: 'node test/faults/mutants/run.ts',
  },
  chaos: {
    summary: 'Process, network and disk faults in real nodes. Needs Python',
    command: compiled('test/faults/chaos/run.ts'),
  },
  damage: {
    summary: 'Real nodes that start with a damaged file',
    command: compiled('test/faults/damage/run.ts'),
  },
  disks: {
    summary: 'Power loss and I/O errors on ext4, XFS and btrfs. Needs root',
    folder: 'test/faults/disks',
    timeoutMinutes: 2,
  },
  fuzz: {
    summary: "Malformed input for the decoders and a node's ports",
    command: 'node test/faults/fuzz/main.ts',
  },
  sweep: {
    summary: 'Every operation of both protocols with extreme values',
    command: compiled('test/faults/sweep/run.ts'),
  },
  floors: {
    summary: 'The benchmark figures that a release must keep',
    command: 'node bench/floors/check.ts',
  },
  release: {
    summary: 'Every suite but damage, fuzz and endurance, on one commit. Takes hours',
    command: releaseCheck,
  },
  nightly: {
    summary: 'Two hours of new seeds for sim, chaos, damage and fuzz, and the endurance hour',
    command: `${releaseCheck} --nightly`,
  },
};

export const folderSuites: ReadonlyMap<string, FolderSuite> = new Map(
  Object.entries(suites).flatMap(([name, suite]) => ('folder' in suite ? [[name, suite]] : [])),
);
