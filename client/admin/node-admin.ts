/** Requests about the process of one broker or controller. None of them needs a quorum. */

import {
  adminService,
  type DescribeNodeRequest,
  type DescribeNodeResponse,
} from '../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { formatHostPort } from '../../proto/model/network/host-port.ts';
import { type LogLevel, logLevels } from '../../proto/runtime/logger.ts';
import type { UnaryMethod } from '../../proto/runtime/rpc.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import {
  rejectUnknownOptions,
  validateChoice,
  validateList,
  validateNodeId,
  validateOptions,
  withDurations,
} from '../validation.ts';
import { ignoreUnavailable } from './statistics.ts';

/** Options for {@link Admin.setLogLevel} and {@link Admin.logLevels}. `timeoutMs` defaults to 5000. */
export interface LogLevelOptions extends RequestOptions {
  /** Node IDs. The default is every broker and controller. Each shard is a node of its own. */
  readonly nodes?: readonly number[];
}

/** The log level of one node. */
export interface NodeLogLevel {
  /** The node's ID. */
  readonly nodeId: number;
  /** The level in effect, or undefined if the node did not respond. */
  readonly level: LogLevel | undefined;
  /** Why the node did not respond. */
  readonly error?: HighwaterError;
}

/** Long enough to connect and make the call, and for the broker's own call to another node. */
const defaultTimeoutMs = 5_000;

export function readLogLevels(
  context: ClientContext,
  options: LogLevelOptions = {},
): Promise<NodeLogLevel[]> {
  return askNodes(context, options, (nodeId) => describeNode(context, { nodeId }, options));
}

export async function setLogLevel(
  context: ClientContext,
  level: LogLevel | 'reset',
  options: LogLevelOptions = {},
): Promise<NodeLogLevel[]> {
  validateChoice(level, [...logLevels, 'reset'], 'log level');
  return askNodes(context, options, (nodeId) =>
    callNode(context, adminService.setLogLevel, { nodeId, level }, options),
  );
}

/** Describes the given node, or else any broker. */
export function describeNode(
  context: ClientContext,
  request: Partial<DescribeNodeRequest>,
  options: RequestOptions,
): Promise<DescribeNodeResponse> {
  const full = { withSettings: false, withMetrics: false, hideNames: false, ...request };
  return callNode(context, adminService.describeNode, full, options);
}

async function askNodes(
  context: ClientContext,
  options: LogLevelOptions,
  ask: (node: NodeId) => Promise<{ readonly logLevel: string }>,
): Promise<NodeLogLevel[]> {
  const results = (await selectNodes(context, options)).map(async (nodeId) => {
    try {
      return { nodeId, level: (await ask(nodeId)).logLevel as LogLevel };
    } catch (caught) {
      ignoreUnavailable(caught);
      return { nodeId, level: undefined, error: HighwaterError.from(caught) };
    }
  });
  return Promise.all(results);
}

async function selectNodes(context: ClientContext, options: LogLevelOptions): Promise<NodeId[]> {
  rejectUnknownOptions(
    validateOptions(options, 'options'),
    { nodes: true, timeoutMs: true, signal: true },
    'options',
  );
  validateList(options.nodes ?? [], 'nodes');
  const wanted = options.nodes?.map(validateNodeId);
  const known = (await describeNode(context, {}, options)).knownNodes.toSorted((a, b) => a - b);
  const unknown = wanted?.find((node) => !known.includes(node));
  if (unknown !== undefined)
    throw new HighwaterError(
      'UNKNOWN_BROKER',
      `the cluster has no node ${unknown}; its nodes are ${known.join(', ')}`,
    );
  return known.filter((node) => wanted?.includes(node) ?? true);
}

/**
 * Calls a broker directly, since it may be cut off from its peers. If that fails, or the node has no
 * known client address, the broker that supplies the client's metadata relays the call.
 */
async function callNode<Request extends { readonly nodeId?: NodeId | undefined }, Response>(
  { calls, metadata }: ClientContext,
  method: UnaryMethod<Request, Response>,
  request: NoInfer<Request>,
  options: RequestOptions,
): Promise<Response> {
  const { timeoutMs = defaultTimeoutMs } = withDurations(options);
  const { nodeId } = request;
  const broker = nodeId === undefined ? undefined : metadata.view.brokers.get(nodeId);
  // Rotating through the brokers would end with the error of a dead relay instead of the node's.
  const relay = () => metadata.lastResponder ?? '';
  const routes = broker === undefined ? [relay] : [() => formatHostPort(broker), relay];
  const limits = { ...options, timeoutMs: Math.ceil(timeoutMs / routes.length) };
  let cause: HighwaterError | undefined;
  for (const route of routes) {
    try {
      return await calls.call(method, request, limits, route);
    } catch (caught) {
      ignoreUnavailable(caught);
      cause ??= HighwaterError.from(caught);
    }
  }
  const { code, message } = HighwaterError.from(cause);
  const subject = nodeId === undefined ? 'a broker' : `node ${nodeId}`;
  throw new HighwaterError(
    code,
    `could not reach ${subject} within ${timeoutMs} ms; the last attempt failed with: ${message}`,
    { cause },
  );
}
