/** Machines whose disks are in memory. They need no directory, native addon or command. */

import { createProcessRuntime } from '../../broker/main/node-runtime.ts';
import { nodeRandom } from '../../proto/runtime/node/node-random.ts';
import { expandLayout } from './layout.ts';
import { type Machines, reserveLayoutPorts } from './machines.ts';
import { MemoryDisk } from './virtual/memory-disk.ts';
import { MemoryKeyValueStorage } from './virtual/memory-key-value.ts';

interface MemoryOptions {
  readonly nodes: number;
  readonly port: number | undefined;
  readonly diskBytes: number;
}

/** Keeps room for the metadata and for deletions once records are refused. */
const reserveBytes = 8 * 1024 * 1024;

export async function openMemoryMachines({
  nodes,
  port,
  diskBytes,
}: MemoryOptions): Promise<Machines> {
  const reservation = await reserveLayoutPorts(nodes, port);
  const machines = new Map<number, MemoryMachine>();
  const machineOf = (node: number) =>
    machines.getOrInsertComputed(node, () => new MemoryMachine(diskBytes));
  return {
    layout: expandLayout('/data', { nodes, ports: reservation.ports }),
    settings: { data: '/data', 'remote-storage': '', 'disk-reserve-bytes': String(reserveBytes) },
    createRuntime(config, clock) {
      const { disk, stores, bootId } = machineOf(config.nodeId);
      disk.killProcess();
      stores.killProcess();
      return createProcessRuntime(config, process.env, {
        clock,
        fileSystem: disk.mount(clock),
        keyValue: stores.mount(clock),
        bootId,
        absolutePath: (path) => path,
      });
    },
    losePower: (node) => machineOf(node).losePower(),
    wipe: (node) => Promise.resolve(void machines.delete(node)),
    close() {
      machines.clear();
      return reservation.release();
    },
  };
}

class MemoryMachine {
  readonly disk = new MemoryDisk();
  readonly stores = new MemoryKeyValueStorage();
  bootId = nodeRandom.uuid();

  constructor(diskBytes: number) {
    this.disk.capacityBytes = diskBytes;
  }

  /** Drops everything that was not flushed, which is the worst case and the same in every run. */
  losePower(): void {
    this.disk.crash(nodeRandom, 'drop');
    this.stores.crash(nodeRandom, 'drop');
    this.bootId = nodeRandom.uuid();
  }
}
