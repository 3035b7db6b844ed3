/** Runs one seed of a family against both brokers in lockstep, until they differ. */
import { randomBytes } from 'node:crypto';
import { type Difference, differences, type Mismatch } from './differences.ts';
import { type Family, type Observation, Sequence, show } from './sequence.ts';

type Side = 'kafka' | 'highwater';
export type Addresses = Readonly<Record<Side, string>>;

export class Comparison {
  /** The outcomes on which the brokers agreed, in the form of `Family.goals`. */
  readonly reached = new Set<string>();
  readonly accepted = new Set<Difference>();
  /** One line per step. */
  readonly transcript: string[] = [];
  /** Failures with the same cause tend to have the same summary. */
  failure: { readonly summary: string; readonly details: string } | undefined;
  /** The side that reached the current step first. */
  #waiting: { readonly observation: Observation; readonly resume: () => void } | undefined;
  #isOver = false;

  static async run(addresses: Addresses, family: Family, seed: number): Promise<Comparison> {
    const comparison = new Comparison();
    const names = { seed: `${family.name}/${seed}`, prefix: randomBytes(5).toString('hex') };
    const runOn = async (side: Side): Promise<void> => {
      await using sequence = new Sequence(addresses[side], names, (observation) =>
        comparison.#meet(side, observation),
      );
      try {
        await family.run(sequence);
        await sequence.compare('end', true);
      } catch (error) {
        comparison.#end({ summary: `the sequence failed on ${side}`, details: show(error) });
      }
    };
    await Promise.all([runOn('kafka'), runOn('highwater')]);
    return comparison;
  }

  /** Resolves once both sides have taken the step. Rejects if the sequence cannot continue. */
  async #meet(side: Side, observation: Observation): Promise<void> {
    const other = this.#waiting;
    this.#waiting = undefined;
    if (other !== undefined) {
      if (side === 'kafka') this.#compare(observation, other.observation);
      else this.#compare(other.observation, observation);
      other.resume();
    } else if (!this.#isOver) {
      await new Promise<void>((resume) => {
        this.#waiting = { observation, resume };
      });
    }
    if (this.#isOver) throw new Error('the comparison is over');
  }

  #compare(kafka: Observation, highwater: Observation): void {
    const { step, version, request, tags, view } = kafka;
    const sent = request === undefined ? '' : ` v${version} ${show(request)}`;
    this.transcript.push(`${step}${sent} -> ${show([...view.values()])}`);
    for (const [field, value] of view)
      if (value === highwater.view.get(field)) this.reached.add(`${step} ${String(value)}`);
    for (const mismatch of mismatchesOf(kafka, highwater)) {
      const difference = differences.find(({ matches }) => matches?.(mismatch));
      if (difference === undefined) {
        return this.#end({
          summary: `${step}: Kafka has ${show(mismatch.kafka)}, Highwater has ${show(mismatch.highwater)}`,
          details: [
            `Field: ${mismatch.field}, tags: ${show(tags)}`,
            `Kafka: ${show(kafka.response)}`,
            `Highwater: ${show(highwater.response)}`,
          ].join('\n'),
        });
      }
      this.accepted.add(difference);
      if (difference.endsSequence) return this.#end(undefined);
    }
  }

  #end(failure: Comparison['failure']): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.failure = failure;
    this.#waiting?.resume();
    this.#waiting = undefined;
  }
}

function mismatchesOf(kafka: Observation, highwater: Observation): Mismatch[] {
  if (kafka.step !== highwater.step)
    return [
      { ...kafka, step: 'next step', field: '', kafka: kafka.step, highwater: highwater.step },
    ];
  return [...new Set([...kafka.view.keys(), ...highwater.view.keys()])]
    .map((field) => ({
      ...kafka,
      field,
      kafka: kafka.view.get(field),
      highwater: highwater.view.get(field),
    }))
    .filter((mismatch) => mismatch.kafka !== mismatch.highwater);
}
