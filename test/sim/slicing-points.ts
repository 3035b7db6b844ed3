/** Finds the places where product code may yield, and those where a simulation has made it yield. */

import { relative } from 'node:path';
import { type Activity, trackActivities } from '../../proto/runtime/activity.ts';
import { projectFiles, readProjectFile, root } from '../support/repository.ts';
import { observePreemptions } from './world.ts';

const product = /^(broker|client|controller|proto|tools)\/.*\.ts$/;
const schedulerItself = /^proto\/runtime\/(scheduler|sliced-work)\.ts$/;
const checks = /\.mustYield\(|\brunSteps\(|\.preempt\?\.\(/g;
/** A recurring job is triggered from anywhere, so its name identifies it. */
const jobNames = /(?:\boperation: |\.job\()'([a-z-]+)'/g;

/** Lists a file once for each check in it, and each recurring job by its name. */
export function slicingPoints(): string[] {
  const files = projectFiles().filter((file) => product.test(file) && !schedulerItself.test(file));
  return files.flatMap((file) => {
    const source = readProjectFile(file);
    const jobs = /slicedJob\(|\.job\(/.test(source) ? [...source.matchAll(jobNames)] : [];
    return [...Array.from(source.matchAll(checks), () => file), ...jobs.map((job) => `${job[1]}`)];
  });
}

/** Records the slicing points at which any simulation yields, until it is stopped. */
export class YieldRecorder {
  /** The name of the point at each position in the code. */
  readonly #points = new Map<string, string>();
  readonly #tracker = {
    current: undefined as Activity | undefined,
    enter(activity: Activity): void {
      this.current = activity;
    },
  };

  constructor() {
    trackActivities(this.#tracker);
    observePreemptions(() => this.#record());
  }

  stop(): void {
    trackActivities(undefined);
    observePreemptions(undefined);
  }

  /** The given points that have not yielded. */
  missing(points: readonly string[]): string[] {
    const missing = [...points];
    for (const point of this.#points.values())
      if (missing.includes(point)) missing.splice(missing.indexOf(point), 1);
    return missing;
  }

  #record(): void {
    const frames = callSites();
    const caller = frames.find(({ file }) => product.test(file) && !schedulerItself.test(file));
    const names = frames.slice(0, caller && frames.indexOf(caller)).map(({ name }) => name);
    if (caller === undefined || names.includes('#submit')) return;
    // Steps count only if they yield after one of them, and not just before the first.
    if (names.includes('drive') && !names.includes('run')) return;
    const job = this.#tracker.current?.operation ?? '';
    if (names.includes('drive') && !names.includes('runSteps')) this.#points.set(job, job);
    else this.#points.set(caller.position, caller.file);
  }
}

function callSites(): { file: string; name: string | null; position: string }[] {
  const { prepareStackTrace, stackTraceLimit } = Error as unknown as Record<string, unknown>;
  Object.assign(Error, { prepareStackTrace: (_: Error, all: unknown) => all, stackTraceLimit: 16 });
  const sites = new Error('a place').stack as unknown as NodeJS.CallSite[];
  Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  return sites.map((site) => {
    const file = relative(root, site.getFileName() ?? '');
    const position = `${file}:${site.getLineNumber()}:${site.getColumnNumber()}`;
    return { file, name: site.getFunctionName(), position };
  });
}
