/**
 * Guards against calls that reach the wrong node. Addresses get reused, as pod IPs do, while DNS
 * still returns the old mapping. Clients therefore send the intended cluster and node in headers,
 * and any other node rejects the call. Calls without these headers are always accepted.
 */
import { HighwaterError } from '../model/errors.ts';
import type { NodeId } from '../model/ids.ts';
import type { RpcHeaders } from '../runtime/rpc.ts';

const clusterHeader = 'highwater-cluster';
const nodesHeader = 'highwater-nodes';

/** `nodes` has several entries if brokers share the address, e.g. one and its replacement. */
export function targetHeaders(clusterId: string, nodes: readonly NodeId[]): RpcHeaders {
  return {
    ...(clusterId === '' ? {} : { [clusterHeader]: clusterId }),
    ...(nodes.length === 0 ? {} : { [nodesHeader]: nodes.join(',') }),
  };
}

/** Throws if the call is meant for another cluster, or for another node. */
export function checkCallTarget(headers: RpcHeaders, clusterId: string, node: NodeId): void {
  const { [clusterHeader]: cluster = clusterId, [nodesHeader]: nodes = String(node) } = headers;
  if (cluster !== clusterId) throw misdirectedError(`another cluster (${clusterId})`);
  if (!nodes.split(',').includes(String(node))) throw misdirectedError(`another node (${node})`);
}

/** Whether the connection leads to the wrong node, and must be closed before retrying. */
export function isMisdirected(error: HighwaterError): boolean {
  return error.details['misdirected'] !== undefined;
}

/**
 * Looks like an unreachable node to the client: the intended one may return or have a new address.
 */
function misdirectedError(owner: string): HighwaterError {
  return new HighwaterError('CONNECTION_LOST', `the broker address now belongs to ${owner}`, {
    details: { misdirected: 'true' },
    outcome: 'not-written',
  });
}
