/**
 * Whom a call is meant for. Addresses change hands, as those of pods do, and a name is resolved to the former one
 * for a while: whoever has it now takes the connection, and would take the calls. So a caller says which cluster
 * and which node it means, and anybody else refuses. A call that says nothing is meant for whoever gets it.
 */
import { HighwaterError } from '../model/errors.ts';
import type { NodeId } from '../model/ids.ts';
import type { RpcHeaders } from '../runtime/rpc.ts';

const clusterHeader = 'highwater-cluster';
const nodesHeader = 'highwater-nodes';

/** Several nodes where the metadata has the address for more than one: a broker, and the one that it replaced. */
export function targetHeaders(clusterId: string, nodes: readonly NodeId[]): RpcHeaders {
  return {
    ...(clusterId === '' ? {} : { [clusterHeader]: clusterId }),
    ...(nodes.length === 0 ? {} : { [nodesHeader]: nodes.join(',') }),
  };
}

/** Throws if the call is meant for another cluster, or for another node. */
export function checkCallTarget(headers: RpcHeaders, clusterId: string, node: NodeId): void {
  const { [clusterHeader]: cluster = clusterId, [nodesHeader]: nodes = String(node) } = headers;
  if (cluster !== clusterId) throw misdirected(`a node of another cluster, ${clusterId},`);
  if (!nodes.split(',').includes(String(node))) throw misdirected(`another node, ${node},`);
}

/** The connection leads to somebody else, and will for as long as it is kept. */
export function isMisdirected(error: HighwaterError): boolean {
  return error.facts['misdirected'] !== undefined;
}

/** To its caller it is as if nobody were there: the one who is meant may be back soon, or be found elsewhere. */
function misdirected(who: string): HighwaterError {
  return new HighwaterError('CONNECTION_LOST', `${who} has this address now`, {
    facts: { misdirected: 'true' },
    outcome: 'not-written',
  });
}
