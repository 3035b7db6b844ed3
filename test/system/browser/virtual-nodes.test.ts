import { describe, expect, it, onTestFinished } from 'vitest';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { bundleForWorker } from '../../../tools/build/lab-worker.ts';
import { browserPath, launch } from './open-browser.ts';
import { runFailovers } from './virtual-failover.ts';

/** A worker from a Blob inherits this policy, which forbids `eval` and the network. */
const policy = "default-src 'none'; worker-src blob:";

describe.skipIf(browserPath === undefined)('virtual nodes in a Web Worker', () => {
  it('survive each fault of the leader, with the same events and log as in Node.js', async () => {
    const script = await bundleForWorker(
      packagePath('test/system/browser/virtual-failover-worker.ts'),
    );
    const browser = await launch();
    onTestFinished(() => browser.close());
    const page = await browser.newPage();
    await page.setContent(`<meta http-equiv="Content-Security-Policy" content="${policy}">`);
    const inBrowser = await page.evaluate<unknown>(`new Promise((resolve) => {
      const worker = new Worker(URL.createObjectURL(new Blob([${JSON.stringify(script)}])));
      worker.onmessage = ({ data }) => resolve(data);
      worker.onerror = ({ message }) => resolve(message);
    })`);

    const inNode = await runFailovers();
    expect(inNode.failovers).toEqual(['kill', 'pause', 'losePower', 'loseDisk', 'restart']);
    expect(inNode.values).toEqual(['zażółć', ...inNode.failovers]);
    expect(inBrowser).toEqual(inNode);
  });
});
