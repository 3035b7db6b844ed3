import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { InProcessControl, ProcessControl } from '../../../tools/dev/cluster-control.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { Network } from '../../../tools/testing/network.ts';
import { ProcessNode } from '../../../tools/testing/process-node.ts';

describe('InProcessControl', () => {
  it('shows a node as killed if its restart fails', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const control = new InProcessControl(cluster);
    await control.act(1, 'kill');
    const other = createServer();
    onTestFinished(() => void other.close());
    const port = Number(control.http(1).split(':')[1]);
    await new Promise<void>((resolve) => other.listen(port, '127.0.0.1', resolve));
    await expect(control.act(1, 'restart')).rejects.toThrow('cannot listen');
    expect(control.nodes()).toEqual([{ id: 1, condition: 'killed', actions: ['restart'] }]);
  });
});

describe('ProcessControl', () => {
  let directory: string;
  let nodes: readonly ProcessNode[];

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'highwater-control-'));
    const program = join(directory, 'idle.mjs');
    await writeFile(program, 'setInterval(() => undefined, 1_000);');
    const logPath = join(directory, 'log');
    nodes = [1, 2, 3].map((id) => new ProcessNode({ id, settings: new Map(), logPath, program }));
    for (const node of nodes) node.start();
  });

  afterAll(async () => {
    await Promise.all(nodes.map((node) => node.kill('SIGKILL')));
    await rm(directory, { recursive: true, force: true });
  });

  it("keeps the links to a slowed node throttled when another node's faults are cleared", async () => {
    const network = new Network('local', 3);
    const slowed = () =>
      network.routes
        .filter(({ msPerByte }) => msPerByte > 0)
        .map(({ from, to }) => `${from}>${to}`);
    const control = new ProcessControl(nodes, network);
    await control.act(1, 'slow');
    await control.act(2, 'isolate');
    await control.act(2, 'heal');
    expect(slowed()).toEqual(['1>2', '1>3', '2>1', '3>1']);
    await control.act(2, 'slow');
    await control.act(1, 'heal');
    expect(slowed()).toEqual(['1>2', '2>1', '2>3', '3>2']);
    await control.act(2, 'heal');
    expect(slowed()).toEqual([]);
  });
});
