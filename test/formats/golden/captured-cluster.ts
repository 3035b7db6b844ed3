/** Runs three voters and one broker behind recording proxies. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { ProcessNode } from '../../../tools/testing/process-node.ts';

/** Which addresses to proxy, and the workload to run. */
export interface Capture {
  /** A node's address settings, except for HTTP. `at` returns its addresses 0 to 2. */
  readonly addresses: (at: (index: number) => string) => Readonly<Record<string, string>>;
  /** The index of the address at which other nodes reach a voter. */
  readonly voterAddress: number;
  /** Starts one node's proxy, before the node itself starts. */
  readonly proxy: (
    port: (index: number) => number,
  ) => Promise<{ close(): void }> | { close(): void };
  readonly work: (at: (id: number, index: number) => string) => Promise<void>;
}

export const voters = [1, 2, 3];
/** The last one is a broker only, so that it follows the metadata over the wire. */
export const capturedIds = [...voters, 4];
const portsPerNode = 4;
const httpPort = 3;

export async function capture({ addresses, voterAddress, proxy, work }: Capture): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'highwater-golden-'));
  const ports = await freePorts(capturedIds.length * portsPerNode);
  const port = (id: number, index: number): number => ports[(id - 1) * portsPerNode + index] ?? 0;
  const at = (id: number, index: number): string => `127.0.0.1:${port(id, index)}`;
  const quorum = voters.map((id) => `${id}@${at(id, voterAddress)}`).join(',');
  const proxies: { close(): void }[] = [];
  for (const id of capturedIds) proxies.push(await proxy((index) => port(id, index)));
  const nodes = capturedIds.map(
    (id) =>
      new ProcessNode({
        id,
        settings: new Map([
          ['node-id', String(id)],
          ['data', join(directory, `node-${id}`)],
          ['quorum', quorum],
          ['roles', voters.includes(id) ? 'broker,controller' : 'broker'],
          ...Object.entries(addresses((index) => at(id, index))),
          ['http-listen', at(id, httpPort)],
          ['disk-reserve-bytes', '0'],
        ]),
        logPath: join(directory, `node-${id}.log`),
      }),
  );
  for (const node of nodes) node.start();
  try {
    await Promise.all(nodes.map((node) => node.ready()));
    await work(at);
  } finally {
    await Promise.all(nodes.map((node) => node.kill('SIGKILL')));
    for (const server of proxies) server.close();
    await rm(directory, { recursive: true, force: true });
  }
}
