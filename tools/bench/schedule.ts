/** Decides which samples `highwater bench` takes of its scenarios, and in which order. */
import { type Output, plural } from '../lib/command-line/output.ts';
import { findMax } from './find-max.ts';
import { labelsFor } from './labels.ts';
import type { RunSettings } from './plan.ts';
import { provedNothing, type Scenario } from './result.ts';
import type { Contenders, Run } from './run.ts';
import type { SampleRequest, Sampler } from './sampler.ts';

interface Subject {
  readonly name: string;
  readonly scenario: Scenario;
  readonly sampler: Sampler;
}

/** Rounds of one kind of sample. */
interface Phase {
  readonly title: string;
  readonly subjects: readonly Subject[];
  readonly rounds: number;
  readonly load: (scenario: Scenario) => Pick<SampleRequest, 'rate' | 'durationMs'>;
}

/** A named topic keeps its records, so its disk limit must cover a warm-up of this many samples too. */
const maxWarmUpSamplesOnNamedTopic = 4;
const maxCutOffAttempts = 3;
const warmUpSampleMs = 1_500;
/** Roughly what it takes to create a topic, read it back and delete it, and to restart a node. */
const overheadMs = { sample: 600, restart: 2_500 };

export class Schedule {
  readonly #run: Run;
  readonly #settings: RunSettings;
  readonly #subjects: readonly Subject[];
  readonly #phases: readonly Phase[];

  constructor(run: Run, samplers: ReadonlyMap<Scenario, Sampler>, settings: RunSettings) {
    const label = labelsFor([...samplers.keys()]);
    this.#run = run;
    this.#settings = settings;
    this.#subjects = Array.from(samplers, ([scenario, sampler]) => {
      run.describe(label(scenario), { scenario });
      return { name: label(scenario), scenario, sampler };
    });
    this.#phases = settings.maxP99Ms === undefined ? planPhases(this.#subjects, settings) : [];
  }

  async takeAll(output: Output): Promise<void> {
    const { maxP99Ms, durationMs } = this.#settings;
    const samplers = new Set(this.#subjects.map(({ sampler }) => sampler));
    if (maxP99Ms === undefined) output.note(this.#describe(samplers.size));
    for (const sampler of samplers) await this.#warmUp(sampler, output);
    for (const { title, subjects, rounds, load } of this.#phases) {
      if (!this.#run.hasEnded) output.note(`Measuring ${title}`);
      const contenders = subjects.map((at) => [at.name, this.#taker(at, load(at.scenario))]);
      await this.#run.measure(rounds, Object.fromEntries(contenders) as Contenders);
    }
    if (maxP99Ms === undefined) return;
    for (const subject of this.#subjects) {
      if (!this.#run.hasEnded) output.note(`Searching for the highest rate of ${subject.name}`);
      const samples = await findMax({ maxP99Ms, durationMs }, (load) =>
        this.#run.take(subject.name, `${load.rate} records/s`, this.#taker(subject, load)),
      );
      for (const sample of samples) this.#run.record(subject.name, sample);
    }
  }

  get #sampleCount(): number {
    return this.#phases.reduce((sum, { subjects, rounds }) => sum + rounds * subjects.length, 0);
  }

  #describe(clusters: number): string {
    let totalMs = clusters * this.#settings.warmUpMs;
    for (const { subjects, rounds, load } of this.#phases)
      for (const { scenario } of subjects) {
        const restartMs = /kill|cut/.test(scenario.fault) ? overheadMs.restart : 0;
        totalMs += rounds * (load(scenario).durationMs + overheadMs.sample + restartMs);
      }
    const estimate =
      totalMs < 90_000
        ? `${5 * Math.ceil(totalMs / 5_000)} s`
        : `${Math.round(totalMs / 60_000)} minutes`;
    return `Taking ${plural(this.#sampleCount, 'sample')}, in about ${estimate}`;
  }

  /** Alternates between large and small requests, because JIT compilers count calls and not bytes. */
  async #warmUp(sampler: Sampler, output: Output): Promise<void> {
    const { warmUpMs, topic, latencyRate } = this.#settings;
    const own = this.#subjects.filter((subject) => subject.sampler === sampler);
    const subjects = [...new Map(own.map((each) => [each.scenario.workload, each])).values()];
    const [first] = subjects;
    if (first === undefined) return;
    await this.#run.take(first.name, 'Starting', () =>
      sampler.open(first.scenario).then(() => ({})),
    );
    if (warmUpMs > 0) output.note(`Warming up ${first.scenario.cluster} for ${warmUpMs / 1_000} s`);
    const maxSamples = topic === undefined ? Infinity : maxWarmUpSamplesOnNamedTopic;
    const durationMs = Math.min(warmUpSampleMs, this.#settings.durationMs);
    const endMs = performance.now() + warmUpMs;
    for (let count = 0; performance.now() < endMs && count < maxSamples; count++) {
      const subject = subjects[Math.floor(count / 2) % subjects.length] ?? first;
      // Distance would only slow the load.
      const network = subject.scenario.network && 'local';
      const scenario = { ...subject.scenario, fault: 'none', network } as const;
      const rate = count % 2 === 0 ? scenario.rate : Math.max(scenario.rate ?? 0, 2 * latencyRate);
      const take = this.#taker({ ...subject, scenario }, { rate, durationMs });
      if ((await this.#run.take(subject.name, 'Warm-up', take)) === undefined) return;
    }
  }

  #taker({ name, scenario, sampler }: Subject, load: ReturnType<Phase['load']>) {
    const { kind, maxDiskBytes, topic } = this.#settings;
    const sharers = topic === undefined ? 1 : this.#sampleCount + maxWarmUpSamplesOnNamedTopic;
    const take = () =>
      sampler.take(scenario, {
        ...load,
        maxDiskBytes: maxDiskBytes / sharers,
        onWritten: ({ timeline }) => {
          if (scenario.fault === 'none' || this.#run.samplesOf(name).length > 0) return;
          const slowest = timeline.map(({ maxLatencyMs }) => Number(maxLatencyMs.toPrecision(3)));
          this.#run.describe(name, { timeline: slowest });
        },
      });
    return async () => {
      for (let attempt = 1; ; attempt++) {
        const figures = await take();
        const mayRepeat = kind === 'trade-off' && attempt < maxCutOffAttempts;
        if (!mayRepeat || !provedNothing({ scenario, samples: [figures] })) return figures;
      }
    };
  }
}

/**
 * Latency comes first, because deleting a full-speed sample keeps the disk busy for a while. Cut-offs come
 * last, because a restarted node is slower until its code is compiled again.
 */
function planPhases(subjects: readonly Subject[], settings: RunSettings): Phase[] {
  const { kind, rounds, durationMs, latencyRate, latencyMs } = settings;
  const cutOffs = subjects.filter(({ scenario }) => scenario.fault === 'cut-off');
  const others = subjects.filter((subject) => !cutOffs.includes(subject));
  const isTradeOff = kind === 'trade-off';
  const phases: Phase[] = [
    {
      title: 'latency',
      subjects: others.filter(({ scenario }) => !isTradeOff || scenario.windowBytes === 0),
      rounds: isTradeOff && rounds < 3 ? 1 : rounds,
      load: ({ rate }) =>
        rate ? { rate, durationMs } : { rate: latencyRate, durationMs: latencyMs },
    },
    {
      title: 'throughput',
      subjects: others.filter(({ scenario }) => scenario.rate === undefined),
      rounds,
      load: () => ({ durationMs }),
    },
    {
      title: "what is lost when the leader's machine is cut off",
      subjects: cutOffs,
      rounds: isTradeOff ? 1 : rounds,
      load: ({ rate }) => ({ rate, durationMs }),
    },
  ];
  return phases.filter((phase) => phase.subjects.length > 0);
}
