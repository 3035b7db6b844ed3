/** The activities of an application, which survive any error. */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import type { World } from '../world.ts';

/** What an application needs of a world, so that it can also run in real time. */
export interface Surroundings extends Pick<World, 'random' | 'sleep' | 'note' | 'reach' | 'fail'> {
  readonly time: { readonly clock: { wall(): number } };
}

export class Loops {
  readonly #world: Surroundings;
  readonly #random: SeededRandom;
  #isStopped = false;

  constructor(world: Surroundings, random: SeededRandom) {
    this.#world = world;
    this.#random = random;
  }

  /** Runs a task again and again, with pauses of `meanMs` on average. */
  repeat(meanMs: number, task: () => Promise<void>): void {
    void this.#run(meanMs, task);
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #run(meanMs: number, task: () => Promise<void>): Promise<void> {
    while (!this.#isStopped) {
      await task().catch((caught: unknown) => {
        const { code, message } = HighwaterError.from(caught);
        this.#world.note(`application failed: ${code} ${message}`);
      });
      await this.#world.sleep(this.#random.below(2 * meanMs));
    }
  }
}
