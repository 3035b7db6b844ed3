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

const lossByTopic: ReadonlyMap<string, string> = new Map([
  [
    '__groups',
    'Groups whose commits are lost go back to earlier ones. Without any, they start as new groups do, which can skip records. Stop their consumers, and set their positions with "highwater group reset".',
  ],
  [
    '__queues',
    'Queues whose progress is lost go back, at most to the start of the log, so finished and cancelled jobs will run again. To skip those, stop the workers and run "highwater queue reset" with the offset of the first unfinished job, because it also skips waiting jobs below that offset.',
  ],
  [
    '__transactions',
    'Transactions whose state is lost are aborted, and one that was committing may be committed in only some partitions. Restart their producers, and check their last transactions.',
  ],
  [
    '__locks',
    'Locks whose state is lost can be granted again, with higher tokens. Stop their holders first, or wait for their TTL.',
  ],
]);

/** What follows when a partition of an internal topic loses records. Undefined for a topic without coordinators. */
export function describeStateLoss(topic: string): string | undefined {
  return lossByTopic.get(topic);
}
