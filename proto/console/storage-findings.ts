/** The web console describes a broker's storage in the same words as health does. */
export {
  describeDamagedRanges,
  describeHaltedReplicas,
  describeQuarantinedLogs,
} from '../model/storage-findings.ts';
