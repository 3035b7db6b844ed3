/** Finds a schedule's topics, and creates its state topic so that a backup treats it as progress. */
import { HighwaterError } from '../../proto/model/errors.ts';
import {
  defaultStateTopic,
  holdsProgress,
  readTopicSettings,
} from '../../proto/model/settings/topic-settings.ts';
import type { Admin } from '../admin/admin.ts';
import { describeCause } from '../client-log.ts';
import type { ClientContext } from '../context/client-context.ts';
import { awaitTopic } from '../context/topic-lookup.ts';
import type { ScheduleSettings } from './schedule-options.ts';

/** Small segments, because each takeover reads all that is not compacted. */
const stateConfig = { 'cleanup.policy': 'compact', 'segment.bytes': 1024 * 1024 } as const;
const progressMark = { 'backup.progress': true } as const;

export async function prepareTopics(
  context: ClientContext,
  admin: Admin,
  { name: schedule, topic, stateTopic }: ScheduleSettings,
  signal: AbortSignal,
): Promise<void> {
  const settingsOf = (name: string) => {
    const found = context.metadata.view.topicsByName.get(name);
    return found && readTopicSettings(found.config, found.defaults);
  };
  await awaitTopic(context, topic, { signal });
  if (settingsOf(stateTopic) === undefined) await createStateTopic(admin, stateTopic, signal);
  await awaitTopic(context, stateTopic, { signal });
  const state = settingsOf(stateTopic);
  if (state?.deletes)
    throw new HighwaterError(
      'INVALID_CONFIG',
      `retention would delete the progress of schedules from topic "${stateTopic}"; set its cleanup.policy to compact, or choose another stateTopic`,
    );
  if (!state?.compacts || holdsProgress(stateTopic, state)) return;
  await admin.alterTopic(stateTopic, progressMark, { signal }).catch((caught: unknown) => {
    if (!settingsOf(topic)?.remoteStorage) return;
    context.log.warn(
      'HIGHWATER_SCHEDULE_NOT_BACKED_UP',
      `Schedule "${schedule}" may skip occurrences after a restore, until topic "${stateTopic}" has backup.progress=true. Setting that failed: ${describeCause(HighwaterError.from(caught))}`,
      { schedule },
    );
  });
}

async function createStateTopic(admin: Admin, name: string, signal: AbortSignal): Promise<void> {
  const config = name === defaultStateTopic ? stateConfig : { ...stateConfig, ...progressMark };
  await admin.createTopic({ name, partitions: 1, config, ifNotExists: true }, { signal });
}
