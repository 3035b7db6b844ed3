/** Mutants of the rules of automatic repair. */
import type { Mutant } from '../patch.ts';

const tracker = 'controller/state/core/repair/repair-tracker.ts';
const planner = 'controller/state/core/repair/repair.ts';
const budget = 'controller/state/core/repair/disk-budget.ts';

export const repairMutants: readonly Mutant[] = [
  {
    name: 'repair/skip-the-delay',
    rule: 'rebuild-only-lost-brokers',
    breaks: 'A broker is replaced as soon as it is fenced.',
    patches: [
      {
        file: tracker,
        find: 'return (downMs.get(node) ?? 0) >= afterMs;',
        replace: 'return true;',
      },
    ],
  },
  {
    name: 'repair/add-up-outages',
    rule: 'rebuild-only-lost-brokers',
    breaks: 'Outages add up however long the broker was back in between.',
    patches: [
      {
        file: tracker,
        find: 'elapsedMs : -elapsedMs',
        replace: 'elapsedMs : 0',
      },
    ],
  },
  {
    name: 'repair/count-maintenance',
    rule: 'rebuild-only-lost-brokers',
    breaks: 'Time in maintenance counts towards the delay.',
    patches: [
      {
        file: tracker,
        find: "if (broker.intent !== 'serve') continue;",
        replace: '',
      },
    ],
  },
  {
    name: 'repair/count-wide-outage',
    rule: 'rebuild-only-lost-brokers',
    breaks: 'The last machine to return from a wide outage is lost at once.',
    patches: [
      {
        file: tracker,
        find: 'if (isWideOutage(image)) return;',
        replace: '',
      },
    ],
  },
  {
    name: 'repair/act-in-wide-outage',
    rule: 'rebuild-only-lost-brokers',
    breaks: 'Repairs start while over a third of the machines are down.',
    patches: [{ file: planner, find: '&& !isWideOutage(image)', replace: '' }],
  },
  {
    name: 'repair/act-without-leader',
    rule: 'rebuild-exemptions',
    breaks: 'A leaderless partition is reassigned.',
    patches: [
      {
        file: planner,
        find: "if (partition.leader === undefined) return 'leaderless';",
        replace: '',
      },
    ],
  },
  {
    name: 'repair/replace-reassignment',
    rule: 'rebuild-exemptions',
    breaks: "A repair replaces an operator's reassignment.",
    patches: [
      {
        file: planner,
        find: "if (partition.adding.length > 0) return 'reassigning';",
        replace: '',
      },
    ],
  },
  {
    name: 'repair/cancel-reassignment',
    rule: 'rebuild-exemptions',
    breaks: "An operator's reassignment is cancelled like a repair.",
    patches: [
      {
        file: planner,
        find: 'partition.isRepair === true && partition.adding.length > 0',
        replace: 'partition.adding.length > 0',
      },
    ],
  },
  {
    name: 'repair/share-a-machine',
    rule: 'rebuild-targets',
    breaks: 'A rebuilt replica shares a machine with another.',
    patches: [
      {
        file: planner,
        find: 'mayHostReplica(brokers, others, nodeId)',
        replace: '!others.includes(nodeId)',
      },
    ],
  },
  {
    name: 'repair/share-a-rack',
    rule: 'rebuild-targets',
    breaks: 'A brief outage of the best target costs rack diversity.',
    patches: [{ file: planner, find: 'sameRack <= allowed', replace: 'true' }],
  },
  {
    name: 'repair/use-drained-target',
    rule: 'rebuild-targets',
    breaks: 'A drained broker receives replicas.',
    patches: [{ file: planner, find: 'isStaying(image, node) &&', replace: '' }],
  },
  {
    name: 'repair/use-degraded-target',
    rule: 'rebuild-targets',
    breaks: 'A degraded broker receives replicas.',
    patches: [{ file: planner, find: '!isDegraded(image, node) &&', replace: '' }],
  },
  {
    name: 'repair/overbook-target',
    rule: 'rebuild-targets',
    breaks: 'Copies that each fit fill their target together.',
    patches: [{ file: budget, find: '> incoming + bytes', replace: '> bytes' }],
  },
  {
    name: 'repair/start-all-at-once',
    rule: 'rebuild-targets',
    breaks: 'Any number of repairs run at once.',
    patches: [
      { file: planner, find: "if (!this.#hasSlot(bytes ?? 0)) return 'queued';", replace: '' },
    ],
  },
  {
    name: 'repair/fill-target',
    rule: 'cancel-needless-rebuilds',
    breaks: 'A copy continues although its target is nearly full.',
    patches: [{ file: planner, find: 'this.#disks.isNearlyFull(node)', replace: 'false' }],
  },
  {
    name: 'repair/cancel-before-in-sync',
    rule: 'cancel-needless-rebuilds',
    breaks: 'A repair is given up for a broker that has not caught up.',
    patches: [
      {
        file: planner,
        find: 'removing.every((node) => isr.includes(node))',
        replace: 'removing.every((node) => isServing(this.#image, node))',
      },
    ],
  },
  {
    name: 'repair/wait-for-lost-target',
    rule: 'cancel-needless-rebuilds',
    breaks: 'A repair waits for a lost target for ever.',
    patches: [
      { file: planner, find: 'adding.some((node) => this.#lost.includes(node))', replace: 'false' },
    ],
  },
  {
    name: 'repair/restart-at-once',
    rule: 'cancel-needless-rebuilds',
    breaks: 'A cancelled repair starts again at once.',
    patches: [
      {
        file: planner,
        find: "if (isPostponed(this.#tracker, hosted)) return 'postponed';",
        replace: '',
      },
    ],
  },
  {
    name: 'repair/reset-count-on-return',
    rule: 'rebuild-only-lost-brokers',
    breaks: 'A broker that is up for a moment now and then is never repaired.',
    patches: [{ file: tracker, find: 'elapsedMs : -elapsedMs', replace: 'elapsedMs : -Infinity' }],
  },
  {
    name: 'repair/spare-restarting-broker',
    rule: 'rebuild-only-lost-brokers',
    breaks: 'A broker that keeps restarting is never repaired.',
    patches: [{ file: tracker, find: "|| degradation?.cause === 'restarting'", replace: '' }],
  },
  {
    name: 'repair/return-while-out-of-sync',
    rule: 'restore-rack-spread',
    breaks: 'A replica is moved while the partition lacks another.',
    patches: [{ file: planner, find: 'isr.length < replicas.length ||', replace: '' }],
  },
  {
    name: 'repair/return-at-once',
    rule: 'restore-rack-spread',
    breaks: 'Replicas return to a broker that has only just come back.',
    patches: [{ file: planner, find: '&& hasSettled(this.#tracker, nodeId)', replace: '' }],
  },
  {
    name: 'repair/cancel-return',
    rule: 'restore-rack-spread',
    breaks: 'A return is cancelled because the old replica is in sync.',
    patches: [{ file: planner, find: 'isReturn ||', replace: '' }],
  },
  {
    name: 'repair/override-operator',
    rule: 'restore-rack-spread',
    breaks: "An operator's reassignment is undone for the sake of racks.",
    patches: [
      {
        file: 'controller/state/core/reassignment.ts',
        find: "origin.kind === 'operator' ? undefined :",
        replace: '',
      },
    ],
  },
];
