/** A source of randomness, seeded in simulations. Pure cores receive drawn values as inputs. */
export interface Random {
  /** A uniform integer in [0, `bound`). `bound` must be from 1 to 2^32. */
  below(bound: number): number;
  /** A lower-case version 4 UUID. */
  uuid(): string;
}
