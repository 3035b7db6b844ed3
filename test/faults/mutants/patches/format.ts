/** Mutants of the checks on what is stored, and of a coordinator's repair. */
import type { Mutant } from '../patch.ts';

export const formatMutants: readonly Mutant[] = [
  {
    name: 'feature-levels/run-at-retired-level',
    rule: 'refuse-old-feature-levels',
    breaks: 'A controller manages a cluster whose feature level this version no longer supports.',
    patches: [
      {
        file: 'broker/main/controller-role.ts',
        find: '!isRetiredLevel(featureLevel)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'feature-levels/open-logs-before-level-is-known',
    rule: 'refuse-old-feature-levels',
    breaks:
      'A broker recovers logs that were written at a retired level before it knows the current one.',
    patches: [
      {
        file: 'broker/cluster/level-check.ts',
        find: 'follower.image.featureLevel < featureLevels.minFeatureLevel',
        replace: 'false',
      },
    ],
  },
  {
    name: 'format/store-unreadable',
    rule: 'store-only-what-decodes',
    breaks: 'A message is stored although its decoder refuses it.',
    patches: [
      {
        file: 'proto/model/primitives/stored.ts',
        find: 'if (problem === undefined)',
        replace: 'if (true)',
      },
    ],
  },
  {
    name: 'format/skip-unreadable',
    rule: 'unreadable-state-is-not-served',
    breaks: 'A coordinator serves without a record that it cannot read.',
    patches: [
      {
        file: 'broker/coordinator/runtime/coordinator.ts',
        find: 'this.#unreadable.count > 0',
        replace: 'false',
      },
    ],
  },
  {
    name: 'format/finish-lost-block',
    rule: 'coordinator-repair-finishes-no-job',
    breaks:
      "A repair drops a queue's block but keeps its position, so the block's jobs count as finished.",
    patches: [
      {
        file: 'broker/queue/queue-machine.ts',
        find: 'rewindShare(store, removal.share)',
        replace: '[]',
      },
    ],
  },
];
