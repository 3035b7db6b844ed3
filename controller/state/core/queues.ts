/** Decides changes to queues and their settings. Brokers authorize the requests and validate the names. */

import {
  clusterSetting,
  type MetadataImage,
  type QueueImage,
  topicNamed,
} from '../../../proto/metadata/image.ts';
import { record } from '../../../proto/metadata/records.ts';
import { isSystemTopic } from '../../../proto/metadata/topic-name.ts';
import { anonymousName, settingsCharge } from '../../../proto/model/limits/client-state.ts';
import {
  deadLetterCreationSetting,
  deadLetterPrefixSetting,
} from '../../../proto/model/settings/broker-settings.ts';
import {
  defaultQueueSettings,
  type QueueSettings,
  queueSettings,
  readQueueSettings,
  validateQueueSetting,
} from '../../../proto/model/settings/queue-settings.ts';
import { formatSettingError } from '../../../proto/model/settings/setting.ts';
import { decided, type Outcome, type Rejection, rejected } from './decision.ts';
import {
  checkSettingsQuota,
  diffSettings,
  editSettings,
  invalidEdit,
  type SettingEdits,
} from './settings.ts';

interface QueueRequest extends Pick<QueueImage, 'name' | 'routeOwner'> {
  /** The principal to charge, if the request creates the queue. */
  readonly owner?: string | undefined;
}

interface AlterQueueRequest extends SettingEdits, QueueRequest {
  readonly createIfMissing?: boolean | undefined;
  readonly allowMissingTopics?: boolean | undefined;
}

/** Unlike an implicitly created share group, such a queue starts at the earliest record by default. */
export function decideCreateQueue(
  image: MetadataImage,
  { name, config, routeOwner, owner }: QueueRequest & Pick<QueueImage, 'config'>,
  newQueueId: string,
): Outcome<undefined> {
  if (image.queues.has(name))
    return rejected('QUEUE_EXISTS', `queue "${name}" already exists`, { queue: name });
  if (!config.get('queue.topics'))
    return invalidEdit('queue.topics', `queue "${name}" needs at least one topic in queue.topics`);
  const set = new Map([['share.auto.offset.reset', 'earliest'], ...config]);
  return decideAlterQueue(
    image,
    { name, set, reset: [], createIfMissing: true, routeOwner, owner },
    newQueueId,
  );
}

export function decideAlterQueue(
  image: MetadataImage,
  request: AlterQueueRequest,
  newQueueId: string,
): Outcome<undefined> {
  const { name } = request;
  const before = image.queues.get(name);
  if (before === undefined && request.createIfMissing !== true) return missingQueue(name);
  for (const [setting, value] of request.set) {
    const error = validateQueueSetting(setting, value);
    if (error !== undefined) return invalidEdit(setting, formatSettingError(error));
  }
  const config = editSettings(before?.config ?? new Map(), request, queueSettings);
  if ('code' in config) return config;
  const settings = readQueueSettings(config);
  const routeOwner =
    settings.deadLetter === undefined ? undefined : (request.routeOwner ?? before?.routeOwner);
  const keepsOwner = JSON.stringify(routeOwner) === JSON.stringify(before?.routeOwner);
  if (before !== undefined && keepsOwner && diffSettings(before.config, config) === undefined)
    return decided(undefined);
  const topicIds = new Map(
    settings.topics.map((topic) => [
      topic,
      before?.topicIds.get(topic) ?? topicNamed(image, topic)?.topicId ?? '',
    ]),
  );
  const owner = before?.charge.owner ?? request.owner ?? anonymousName;
  return (
    checkTopics(image, before?.settings ?? defaultQueueSettings, settings, request) ??
    checkSettingsQuota(image, before?.charge, settingsCharge(owner, name, config)) ??
    decided(undefined, [
      record('queueChanged', {
        name,
        queueId: before?.queueId ?? newQueueId,
        config,
        topicIds,
        routeOwner,
        owner,
      }),
    ])
  );
}

export function decideDeleteQueue(
  image: MetadataImage,
  { name }: Pick<QueueImage, 'name'>,
): Outcome<undefined> {
  return image.queues.has(name)
    ? decided(undefined, [record('queueDeleted', { name })])
    : missingQueue(name);
}

/** Only newly named topics must exist, so that a deleted topic does not block other changes. */
function checkTopics(
  image: MetadataImage,
  before: QueueSettings,
  { topics, deadLetter }: QueueSettings,
  { allowMissingTopics }: AlterQueueRequest,
): Rejection | undefined {
  if (deadLetter !== undefined && topics.includes(deadLetter))
    return invalidEdit(
      'errors.deadletterqueue.topic.name',
      `the queue receives from "${deadLetter}", so its dead letters would be delivered again; choose another topic`,
    );
  const added = topics.filter((name) => !before.topics.includes(name));
  if (deadLetter !== undefined && deadLetter !== before.deadLetter) {
    const prefix = clusterSetting(image, deadLetterPrefixSetting) ?? '';
    if (!deadLetter.startsWith(prefix))
      return invalidEdit(
        'errors.deadletterqueue.topic.name',
        `dead-letter topic "${deadLetter}" must start with "${prefix}", the cluster's ${deadLetterPrefixSetting}`,
      );
    // The broker validates the change before it creates the topic.
    const mayBeMissing = clusterSetting(image, deadLetterCreationSetting) === 'true';
    if (!mayBeMissing || topicNamed(image, deadLetter) !== undefined) added.push(deadLetter);
  }
  for (const name of added) {
    const topic = topicNamed(image, name);
    if (topic === undefined && allowMissingTopics !== true)
      return rejected('UNKNOWN_TOPIC', `topic "${name}" does not exist; create it first`, {
        topic: name,
      });
    if (topic?.isInternal ?? isSystemTopic(name))
      return rejected('INVALID_TOPIC', `topic "${name}" is internal and cannot be used by a queue`);
  }
  return undefined;
}

function missingQueue(name: string): Rejection {
  return rejected('UNKNOWN_QUEUE', `queue "${name}" does not exist`, { queue: name });
}
