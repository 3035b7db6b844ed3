/** Says what changing each setting does to the data that exists already. The reference fails to build if one is missing. */

export type Changes = Readonly<Record<string, string>>;

const segments = 'Applies to the active segment and to later ones. Sealed segments are not split.';
const timestamps = 'Applies to new writes. Stored records are not checked again.';
const writes = 'Applies to new writes. Those that are waiting keep their level and their timeout.';
const throttles = 'Applies to a replica when it next opens its stream.';
const elections = 'Applies to the elections that are already waiting too.';
const compaction = 'Applies from the next compaction. Records that were removed do not return.';
const localRetention =
  'Applies to all uploaded records. A higher value brings none back to the brokers.';

export const topicChanges: Changes = {
  'retention.ms':
    'Applies to all records. A lower value can delete jobs that were delayed under the old one, which raises `queue-records-dropped`.',
  'retention.bytes':
    'Applies to all records, including unfinished jobs, whose deletion raises `queue-records-dropped`.',
  'queue.retention.extension.ms':
    'Applies to all unfinished jobs. A lower value can drop some, which raises `queue-records-dropped`.',
  'segment.bytes': segments,
  'segment.ms': segments,
  'max.message.bytes':
    'Applies to new writes. Larger batches that are already stored are still read and replicated.',
  'message.timestamp.after.max.ms': timestamps,
  'message.timestamp.before.max.ms': timestamps,
  'message.timestamp.type':
    'Applies to new writes. Stored records keep their timestamps and their type.',
  flush:
    'Applies to new writes. After a change to ack, earlier records count as lost in a power cut until the next checkpoint has flushed them, within seconds.',
  'min.insync.replicas':
    'Applies at once, also to writes that are waiting. Records that were acknowledged get no further copies.',
  'semi.sync.replicas':
    'Applies to new and waiting writes. Elections assume a higher count only once that many replicas have every acknowledged record.',
  'semi.sync.timeout.ms': writes,
  'semi.sync.on.timeout': writes,
  'kafka.acks.one': writes,
  'replica.lag.time.max.ms': 'Applies at once, also to the lag that followers already have.',
  'follower.replication.throttled.replicas': throttles,
  'leader.replication.throttled.replicas': throttles,
  'unclean.recovery': elections,
  'unclean.leader.election.enable': elections,
  'cleanup.policy':
    'Applies to all records: adding delete applies retention to the oldest, and adding compact removes their superseded values. Stored records without a key are never compacted. Refused if it would compact a tiered topic.',
  'delete.retention.ms':
    'Applies to tombstones that compaction has not reached yet. The others keep the expiry time that it gave them.',
  'min.compaction.lag.ms': compaction,
  'max.compaction.lag.ms': compaction,
  'min.cleanable.dirty.ratio': compaction,
  'remote.storage.enable':
    'Turned on, it uploads the existing records too. Turning it off for a tiered topic is refused without remote.log.delete.on.disable.',
  'remote.log.delete.on.disable': 'Nothing, until remote.storage.enable is turned off.',
  'local.retention.ms': localRetention,
  'local.retention.bytes': localRetention,
  'remote.upload.interval.ms': 'Applies to the records that are waiting for their upload too.',
  'backup.progress': 'Applies to later recovery points.',
  'errors.deadletterqueue.group.enable': 'Applies to the letters that are not written yet.',
  'guard.lock': 'Applies to new writes. Stored records stay, whoever wrote them.',
  'restored.from': 'No record changes. Leave it alone: a restore needs it to resume.',
  'mirrored.from':
    'No record changes. Leave it alone: the mirror needs it to recognize its topics.',
};

export const groupChanges: Changes = {
  'consumer.session.timeout.ms':
    'Each gets it with its next heartbeat, together with an interval that fits, so a lower value removes none that was on time. Until then the old value applies, also to a static member that has shut down.',
  'consumer.heartbeat.interval.ms':
    'Each gets it with its next heartbeat, which it sends after the old interval.',
  'consumer.assignment.interval.ms': 'Nothing.',
};

export const queueChanges: Changes = {
  'queue.topics':
    "An added topic starts as share.auto.offset.reset says, or where the queue left off in it. A removed topic keeps its unfinished jobs and the queue's progress, but retention no longer waits for them.",
  'share.auto.offset.reset':
    'Nothing changes in a topic that the queue has started to read. To move it, reset the queue.',
  'share.delivery.count.limit':
    "Applies at each job's next failure, so one that has already reached a lower limit runs once more. Dead jobs stay dead.",
  'share.record.lock.duration.ms':
    'A running job keeps its lock, and gets the new duration when it is renewed.',
  'share.partition.max.record.locks':
    'Workers keep the jobs that they hold, and get no more until they are below the limit.',
  'share.isolation.level':
    'With read_committed, waiting jobs of an open transaction wait for its end, and those of an aborted one are skipped. With read_uncommitted, aborted records that the queue has passed stay skipped.',
  'share.session.timeout.ms': 'No job is affected. Workers learn of it with their next heartbeat.',
  'share.heartbeat.interval.ms':
    'No job is affected. Workers learn of it with their next heartbeat.',
  'queue.backoff.min.ms':
    "Applies from each job's next failure. A retry that is already waiting keeps its time.",
  'queue.backoff.max.ms':
    "Applies from each job's next failure. A retry that is already waiting keeps its time.",
  'queue.delays':
    'Turned on, every waiting job waits for its time, and so does the retry of a running one. Turned off, delayed jobs are due at once, but retries and postponed jobs keep their times.',
  'queue.order':
    'With key, every waiting job waits for all earlier ones of its key, including those that are running. Jobs that workers already hold carry on, and wait their turn if they are retried. With none, jobs stop waiting for their keys.',
  'queue.paused': 'Applies to every waiting job. Delays and backoffs keep running.',
  'queue.rate.limit': 'Applies to the next delivery.',
  'queue.rate.interval.ms': 'Applies to the next delivery.',
  'errors.deadletterqueue.topic.name':
    'Applies to the dead jobs whose letters are not written yet. Without a topic, those are only counted. Earlier letters stay in the old topic, and are no longer listed or redriven.',
  'errors.deadletterqueue.copy.record.enable': 'Applies to the letters that are not written yet.',
};
