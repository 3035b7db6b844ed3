/**
 * Decides the order of a run's samples: a warm-up, the rounds, and then latency under rising load. The
 * order of the scenarios reverses every round, so that drift affects them equally.
 */
import { type Output, plural } from '../../../client/cli/output.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { labelsFor } from './labels.ts';
import { type RunSettings, type Sample, type Scenario, summarize } from './result.ts';
import type { SampleRequest, Sampler } from './sampler.ts';

/** A row of the result while it is being measured. */
interface OpenRow {
  readonly scenario: Scenario;
  readonly samples: Sample[];
  readonly sampler: Sampler;
}

/** A named topic keeps its records, so its disk limit must cover a warm-up of this many samples too. */
const maxWarmUpSamplesOnNamedTopic = 4;

const warmUpSampleMs = 1_500;
/** Roughly what it takes to create a topic, read it back and delete it. */
const sampleOverheadMs = 600;

class InvalidSample extends Error {}

export class Runner {
  readonly rows: readonly OpenRow[];
  readonly #settings: RunSettings;
  readonly #output: Output;
  readonly #label: (scenario: Scenario) => string;
  readonly #sampleCount: number;
  #takenCount = 0;

  constructor(scenarios: ReadonlyMap<Scenario, Sampler>, settings: RunSettings, output: Output) {
    this.rows = Array.from(scenarios, ([scenario, sampler]) => ({
      scenario,
      sampler,
      samples: [],
    }));
    this.#settings = settings;
    this.#output = output;
    this.#label = labelsFor([...scenarios.keys()]);
    const { rounds, loadShares } = settings;
    this.#sampleCount =
      this.rows.length * rounds + this.#fullSpeedRows.length * (rounds + loadShares.length);
  }

  /** Stops at the first invalid sample, and returns why. The rows keep what was measured until then. */
  async run(): Promise<string | undefined> {
    try {
      await this.#takeAll();
      return undefined;
    } catch (caught) {
      if (caught instanceof InvalidSample) return caught.message;
      throw caught;
    }
  }

  async #takeAll(): Promise<void> {
    const { rounds, latencyRate, loadShares } = this.#settings;
    this.#output.note(this.#describePlan());
    for (const sampler of new Set(this.rows.map((row) => row.sampler)))
      await this.#warmUp(this.rows.filter((row) => row.sampler === sampler));
    for (let round = 1; round <= rounds; round++) {
      this.#output.note(`Round ${round} of ${rounds}`);
      const inTurn = (rows: readonly OpenRow[]) => (round % 2 === 1 ? rows : rows.toReversed());
      // Latency comes first, because deleting a full-speed sample keeps the disk busy for a while.
      for (const row of inTurn(this.rows))
        await this.#record(row, 'latency', row.scenario.rate ?? latencyRate);
      for (const row of inTurn(this.#fullSpeedRows)) await this.#record(row, 'throughput');
    }
    if (this.#fullSpeedRows.length * loadShares.length > 0)
      this.#output.note('Measuring latency under rising load');
    for (const share of loadShares)
      for (const row of this.#fullSpeedRows) {
        const throughput = summarize(row).recordsPerSecond?.median ?? 0;
        await this.#record(row, 'load', Math.ceil(share * throughput));
      }
  }

  #describePlan(): string {
    const { durationMs, warmUpMs } = this.#settings;
    const clusters = new Set(this.rows.map(({ sampler }) => sampler)).size;
    const totalMs = clusters * warmUpMs + this.#sampleCount * (durationMs + sampleOverheadMs);
    const estimate =
      totalMs < 90_000
        ? `${5 * Math.ceil(totalMs / 5_000)} s`
        : `${Math.round(totalMs / 60_000)} minutes`;
    return `Taking ${plural(this.#sampleCount, 'sample')} of ${plural(this.rows.length, 'scenario')}, in about ${estimate}`;
  }

  get #fullSpeedRows(): OpenRow[] {
    return this.rows.filter(({ scenario }) => scenario.rate === undefined);
  }

  /** Alternates between large and small requests, because JIT compilers count calls and not bytes. */
  async #warmUp(rows: readonly OpenRow[]): Promise<void> {
    const { warmUpMs, topic, latencyRate } = this.#settings;
    const [first] = rows;
    if (first === undefined) return;
    await first.sampler.open(first.scenario);
    if (warmUpMs > 0)
      this.#output.note(`Warming up ${first.scenario.cluster} for ${warmUpMs / 1_000} s`);
    const maxSamples =
      topic === undefined ? Number.POSITIVE_INFINITY : maxWarmUpSamplesOnNamedTopic;
    const endMs = performance.now() + warmUpMs;
    for (let count = 0; performance.now() < endMs && count < maxSamples; count++) {
      const row = rows.at(-1 - (Math.floor(count / 2) % rows.length)) ?? first;
      const scenario = { ...row.scenario, fault: 'none' } as const;
      const rate = count % 2 === 0 ? scenario.rate : Math.max(scenario.rate ?? 0, 4 * latencyRate);
      const durationMs = Math.min(warmUpSampleMs, this.#settings.durationMs);
      this.#output.status(`Warming up: ${Math.ceil((endMs - performance.now()) / 1_000)} s left`);
      await this.#take({ ...row, scenario, samples: [] }, { kind: 'load', rate, durationMs });
    }
  }

  async #record(row: OpenRow, kind: Sample['kind'], rate?: number): Promise<void> {
    const progress = `Sample ${++this.#takenCount} of ${this.#sampleCount}`;
    const speed = rate === undefined ? 'at full speed' : `at ${rate} records/s`;
    this.#output.status(`${progress}: ${this.#label(row.scenario)}, ${speed}`);
    await this.#take(row, { kind, rate, durationMs: this.#settings.durationMs });
  }

  async #take({ scenario, sampler, samples }: OpenRow, load: Omit<SampleRequest, 'maxDiskBytes'>) {
    const { maxDiskBytes, topic } = this.#settings;
    const sharers = topic === undefined ? 1 : this.#sampleCount + maxWarmUpSamplesOnNamedTopic;
    const request = { ...load, maxDiskBytes: maxDiskBytes / sharers };
    const { sample, error } = await sampler.take(scenario, request).catch((caught: unknown) => {
      const { message, code } = HighwaterError.from(caught);
      return { sample: undefined, error: `${message} [${code}]` };
    });
    if (sample !== undefined) samples.push(sample);
    if (error !== undefined) throw new InvalidSample(`${this.#label(scenario)}: ${error}`);
  }
}
