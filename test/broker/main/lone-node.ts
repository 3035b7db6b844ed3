import { createNodeMachine } from '../../../broker/main/machine.ts';
import { startNode } from '../../../broker/main/node.ts';
import type { RunningNode } from '../../../broker/main/running-node.ts';
import { type NodeSettings, readNodeSettings } from '../../../proto/model/node-settings.ts';

/** A cluster of one node, on any free ports of a loopback address, as `highwater server` starts it. */
export function startLoneNode(
  data: string,
  settings: Readonly<Record<string, string>> = {},
  host = '127.0.0.1',
): Promise<RunningNode> {
  const all = loneNodeSettings(data, settings, host);
  return startNode(all, createNodeMachine(all), new AbortController().signal);
}

export function loneNodeSettings(
  data: string,
  settings: Readonly<Record<string, string>> = {},
  host = '127.0.0.1',
): NodeSettings {
  const read = readNodeSettings(
    new Map([
      ['data', data],
      ['quorum', `1@${host}:1`],
      ['listen', `${host}:0`],
      ['peer-listen', `${host}:0`],
      ['http-listen', `${host}:0`],
      ['disk-reserve-bytes', '0'],
      ['log-level', 'silent'],
      ...Object.entries(settings),
    ]),
  );
  if ('refusals' in read) throw new Error(read.refusals.join());
  return read.settings;
}
