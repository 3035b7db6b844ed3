export {
  type PartitionRef as PartitionPlace,
  partitionInfo,
  readReplica,
  until,
  waitForLeader as leaderWithIsr,
} from '../../broker/testing/cluster-view.ts';
