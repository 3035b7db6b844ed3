/** A partition of an internal topic whose leader cannot load it, and so serves none of its keys. */
export interface CoordinatorFailure {
  readonly topic: string;
  readonly partition: number;
  /** What is wrong and what to do, in whole sentences. It names no group, lock or other key. */
  readonly reason: string;
}

export function describeCoordinatorFailure(nodeId: number, failure: CoordinatorFailure): string {
  const { topic, partition, reason } = failure;
  return `Broker ${nodeId} cannot load the coordinator of ${topic}/${partition}. ${reason}`;
}
