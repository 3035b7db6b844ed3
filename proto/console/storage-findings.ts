/** The web console describes a broker's storage in the same words as health does. */
export {
  storageNotes,
  storageProblems,
} from '../model/cluster/storage-findings.ts';
