import type { FuzzTarget } from './runner.ts';

/** All targets, loaded lazily. Their regression inputs are in `corpus/<name>/`. */
export const fuzzTargets: Readonly<Record<string, () => Promise<FuzzTarget>>> = {
  'record-batch': async () => (await import('./targets/record-batch.ts')).recordBatchTarget,
  'compressed-batch': async () => (await import('./targets/record-batch.ts')).compressedBatchTarget,
  messages: async () => (await import('./targets/messages.ts')).messagesTarget,
  'metadata-records': async () => (await import('./targets/messages.ts')).metadataRecordsTarget,
  'kafka-request': async () => (await import('./targets/kafka-request.ts')).kafkaRequestTarget,
  'sasl-messages': async () => (await import('./targets/sasl-messages.ts')).saslMessagesTarget,
  'raft-message': async () => (await import('./targets/raft.ts')).raftMessageTarget,
  'raft-rows': async () => (await import('./targets/raft.ts')).raftRowsTarget,
  'link-frames': async () => (await import('./targets/peer-link.ts')).linkFramesTarget,
  hello: async () => (await import('./targets/peer-link.ts')).helloTarget,
  'request-envelope': async () => (await import('./targets/peer-link.ts')).requestEnvelopeTarget,
  'transaction-records': async () =>
    (await import('./targets/messages.ts')).transactionRecordsTarget,
  'error-details': async () => (await import('./targets/messages.ts')).errorDetailsTarget,
  'log-record': async () => (await import('./targets/stored-files.ts')).logRecordTarget,
  'producer-snapshot': async () =>
    (await import('./targets/stored-files.ts')).producerSnapshotTarget,
  'aborted-transaction': async () =>
    (await import('./targets/stored-files.ts')).abortedTransactionTarget,
  'transaction-marker': async () =>
    (await import('./targets/stored-files.ts')).transactionMarkerTarget,
  'bucket-manifest': async () => (await import('./targets/bucket.ts')).manifestTarget,
  'bucket-page': async () => (await import('./targets/bucket.ts')).pageTarget,
  'bucket-index': async () => (await import('./targets/bucket.ts')).objectIndexTarget,
  'bucket-block': async () => (await import('./targets/bucket.ts')).blockTarget,
  'journal-block': async () => (await import('./targets/stored-files.ts')).journalBlockTarget,
  'checked-file': async () => (await import('./targets/stored-files.ts')).checkedFileTarget,
  'queue-records': async () => (await import('./targets/messages.ts')).queueRecordsTarget,
  'lock-records': async () => (await import('./targets/messages.ts')).lockRecordsTarget,
  'group-records': async () => (await import('./targets/messages.ts')).groupRecordsTarget,
  'consumer-protocol': async () =>
    (await import('./targets/consumer-protocol.ts')).consumerProtocolTarget,
  'backup-copy': async () => (await import('./targets/backups.ts')).backupCopyTarget,
  'storage-text': async () => (await import('./targets/backups.ts')).storageTextTarget,
  'commit-metadata': async () =>
    (await import('./targets/commit-metadata.ts')).commitMetadataTarget,
  'typed-codecs': async () => (await import('./targets/typed-codecs.ts')).typedCodecsTarget,
  'console-fields': async () => (await import('./targets/console-fields.ts')).consoleFieldsTarget,
  'cli-values': async () => (await import('./targets/settings.ts')).cliValuesTarget,
  settings: async () => (await import('./targets/settings.ts')).settingsTarget,
};
