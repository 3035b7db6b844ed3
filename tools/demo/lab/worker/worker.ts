/** The entry point of the lab's Web Worker, which serves one run. */
import type { LabProgress, LabRequest } from '../messages.ts';
import { LabRun } from './lab-run.ts';

/** The part of a worker's global scope that is used here. */
interface WorkerScope {
  postMessage(progress: LabProgress): void;
  addEventListener(type: 'message', listener: (event: { data: LabRequest }) => void): void;
  addEventListener(
    type: 'unhandledrejection',
    listener: (event: { reason: unknown }) => void,
  ): void;
}

const scope = globalThis as unknown as WorkerScope;
const run = new LabRun();
let responded = Promise.resolve();

scope.addEventListener('message', ({ data }) => {
  responded = responded.then(async () => scope.postMessage(await run.handle(data)));
});
scope.addEventListener('unhandledrejection', ({ reason }) => run.fail(reason));
