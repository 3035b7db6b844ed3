/** The traffic of ordinary services, which `compare` and `costs` both run. */
import type { Workload } from './system.ts';

const KiB = 1024;
const awaited = {
  command: 'await',
  partitions: 6,
  options: { clients: 64, keyed: true, 'value-bytes': 200, 'linger-ms': 0 },
} as const;
const json = { json: true, 'value-bytes': 500 } as const;

export const workloads = {
  awaited,
  awaited_flushed: { ...awaited, flush: 'ack' },
  keyed: {
    command: 'produce',
    partitions: 48,
    options: { keyed: true, 'value-bytes': 200, 'batch-bytes': 16 * KiB },
    measuresRead: true,
  },
  lz4: {
    command: 'produce',
    partitions: 12,
    options: { ...json, compression: 'lz4', 'batch-bytes': 16 * KiB },
  },
  zstd: {
    command: 'produce',
    partitions: 12,
    options: { ...json, compression: 'zstd', 'batch-bytes': 128 * KiB },
  },
  quiet: {
    command: 'deliver',
    partitions: 6,
    options: { rate: 500, keyed: true, 'value-bytes': 200, 'linger-ms': 0 },
  },
  busy: { command: 'deliver', partitions: 6, options: { rate: 40_000 } },
} as const satisfies Record<string, Workload>;

export type WorkloadName = keyof typeof workloads;

export const workloadNames = Object.keys(workloads) as WorkloadName[];

export function isWorkload(name: string): name is WorkloadName {
  return name in workloads;
}

/** For a result's conditions. */
export const workloadNotes = {
  awaited: '64 producers that each await one keyed record of 200 bytes; 6 partitions, no linger',
  awaited_flushed: 'the same, flushed before the acknowledgement',
  keyed: 'keyed records of 200 bytes, batches of 16 KiB, 48 partitions',
  lz4: '500 bytes of JSON, batches of 16 KiB, 12 partitions',
  zstd: '500 bytes of JSON, batches of 128 KiB, 12 partitions',
  quiet: '500 keyed records/s of 200 bytes, no linger, timed from producer to consumer',
  busy: '40,000 records/s of 1 KiB, timed from producer to consumer',
  costs:
    "of all three nodes, per Produce or Fetch request; io_calls are the kernel's count of read and write calls; heap_bytes exclude the contents of buffers; stolen_cpu_ms is the time per round for which a virtual machine's host withheld its CPUs",
} satisfies Record<WorkloadName | 'costs', string>;
