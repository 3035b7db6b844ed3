/** The patience that a broker was given while it did not answer ends when it is not needed any more. */
import { expect, it } from 'vitest';
import { LivenessMonitor } from '../../../client/connection/liveness.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

const allowedMs = 2_000;

it('a broker that has answered promptly for a while is given no more time than at first', async () => {
  expect(await isGivenUpAfterAnswers({ tookMs: 10, count: 20 })).toBe(true);
});

it('a few prompt answers are not enough for that', async () => {
  expect(await isGivenUpAfterAnswers({ tookMs: 10, count: 5 })).toBe(false);
});

it('a broker whose answers take long keeps its time', async () => {
  expect(await isGivenUpAfterAnswers({ tookMs: 3_000, count: 20 })).toBe(false);
});

/** A broker is given up, answers so many times a second apart, and is silent for as long as the first time. */
async function isGivenUpAfterAnswers(answers: {
  readonly tookMs: number;
  readonly count: number;
}): Promise<boolean> {
  const cluster = new FakeCluster();
  const { clock, connector } = cluster.clientRuntime();
  const silence = new LivenessMonitor(clock, {}, allowedMs);
  const isGivenUp = async (): Promise<boolean> => {
    silence.recordSend(clock.now());
    await cluster.time.advance(allowedMs);
    return cluster.run(silence.isUnresponsive(clock.now(), connector.connect('b1:9092', 'test')));
  };
  cluster.hang(1);
  expect(await isGivenUp()).toBe(true);
  for (let count = 0; count < answers.count; count++) {
    silence.recordSend(clock.now());
    await cluster.time.advance(answers.tookMs);
    silence.recordResponse();
    await cluster.time.advance(1_000);
  }
  return isGivenUp();
}
