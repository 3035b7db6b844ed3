/** Feeds mutated inputs to a target until it fails or a limit is reached. */
import { mutate } from './mutate.ts';
import { type FuzzRandom, seededRandom } from './random.ts';
export interface FuzzTarget {
  readonly name: string;
  /** Valid inputs to mutate. */
  seeds(): Promise<readonly Buffer[]>;
  /** Fixes checksums and lengths, so that a mutation gets past the integrity checks. */
  repair?(input: Buffer): Buffer;
  /** Throws if the decoder violates an invariant. Rejecting the input is not a failure. */
  check(input: Buffer): void;
}

export interface FuzzOptions {
  readonly seed: number;
  /** Inputs to try. */
  readonly runs: number;
  /** Stops the run early when it returns true. */
  readonly shouldStop?: () => boolean;
  /** An input that takes longer fails the run. This catches super-linear decoding. */
  readonly maxInputMs?: number;
}

/** A violated invariant, with the input and the command that reproduce it. */
export class FuzzFailure extends Error {
  override readonly name = 'FuzzFailure';
  readonly input: Buffer;

  constructor(target: FuzzTarget, position: { seed: number; run: number }, finding: Finding) {
    const replay = `npm run suite -- fuzz ${target.name} --seed ${position.seed} --runs ${position.run + 1}`;
    super(
      `${target.name}: ${String(finding.cause)}\nreplay: ${replay}\ninput: ${finding.input.toString('hex')}`,
      {
        cause: finding.cause,
      },
    );
    this.input = finding.input;
  }
}

interface Finding {
  readonly input: Buffer;
  readonly cause: unknown;
}

/** Resolves to the number of inputs tried; rejects with a `FuzzFailure`. */
export async function runFuzz(target: FuzzTarget, options: FuzzOptions): Promise<number> {
  const random = seededRandom(options.seed);
  const pool = [...(await target.seeds())];
  for (let run = 0; run < options.runs; run++) {
    if (options.shouldStop?.() === true) return run;
    const input = nextInput(target, pool, random);
    try {
      const start = performance.now();
      target.check(input);
      const took = performance.now() - start;
      if (took > (options.maxInputMs ?? Number.POSITIVE_INFINITY)) {
        throw new Error(`decoding one input took ${took.toFixed(0)} ms`);
      }
    } catch (cause) {
      throw new FuzzFailure(target, { seed: options.seed, run }, { input, cause });
    }
  }
  return options.runs;
}

/** Mutates a seed, and repairs its checksums three times out of four. */
function nextInput(target: FuzzTarget, pool: readonly Buffer[], random: FuzzRandom): Buffer {
  const seed = pool[random.below(pool.length)] ?? Buffer.alloc(0);
  const input = mutate(seed, random);
  return target.repair !== undefined && random.below(4) > 0 ? target.repair(input) : input;
}
