/** Logs a consumer's events, and warns when it is waiting for a topic or for its group. */

import { nearestWord } from '../../proto/model/primitives/nearest-word.ts';
import type { LogFields } from '../../proto/runtime/logger.ts';
import { describeCause, stallMs, type WarningCode } from '../client-log.ts';
import type { ClientContext } from '../context/client-context.ts';
import { describeError } from '../errors.ts';
import type { ConsumerEvent, ConsumerSettings } from './consumer-options.ts';
import type { GroupMembership } from './group-membership.ts';

/** Allows for a topic that is being created as the consumer starts. */
const missingTopicGraceMs = 2_000;

export class ConsumerMonitor {
  readonly #context: ClientContext;
  readonly #settings: ConsumerSettings;
  readonly #membership: GroupMembership;
  readonly #startedMs: number;
  /** Missing topics that have been reported. */
  readonly #missing = new Set<string>();
  #lastJoinedMs: number;
  /** Unset once the member has had a partition, or the lack of one has been reported. */
  #awaitsPatternMatch: boolean;
  #firstJoinedMs: number | undefined;

  constructor(context: ClientContext, settings: ConsumerSettings, membership: GroupMembership) {
    this.#context = context;
    this.#settings = settings;
    this.#membership = membership;
    this.#startedMs = context.runtime.clock.now();
    this.#lastJoinedMs = this.#startedMs;
    this.#awaitsPatternMatch = settings.topicPattern !== '';
  }

  /** Called at least once a second. */
  check(nowMs: number): void {
    if (nowMs - this.#startedMs >= missingTopicGraceMs) this.#checkTopics();
    if (this.#membership.isJoined) {
      this.#lastJoinedMs = nowMs;
      this.#firstJoinedMs ??= nowMs;
      if (nowMs - this.#firstJoinedMs >= stallMs) this.#checkPattern();
    } else if (nowMs - this.#lastJoinedMs >= stallMs) {
      const err = this.#context.metadata.outage ?? this.#membership.lastError;
      this.#warn(
        'HIGHWATER_GROUP_STALLED',
        `is waiting for its coordinator: ${describeCause(err)}`,
        { err },
      );
    }
  }

  onEvent(event: ConsumerEvent): void {
    switch (event.kind) {
      case 'assigned':
        this.#awaitsPatternMatch = false;
        return this.#info('was assigned partitions', { partitions: event.partitions });
      case 'revoked':
        return this.#info('revoked partitions', { partitions: event.partitions });
      case 'coordinator-lost':
        return this.#info('lost its coordinator', { err: event.error });
      case 'coordinator-found':
        return this.#info('found its coordinator', {});
      case 'lost':
        return this.#warn(
          'HIGHWATER_SESSION_LOST',
          'lost its session, so uncommitted records will be delivered again. Check the network, and whether a handler blocks the event loop.',
          { partitions: event.partitions },
        );
      case 'commit-failed':
        return this.#warn(
          'HIGHWATER_COMMIT_FAILED',
          `may receive records again: ${describeCause(event.error)}`,
          { err: event.error },
        );
      case 'slow-handler': {
        const { topic, partition, elapsedMs } = event;
        return this.#warn(
          'HIGHWATER_SLOW_HANDLER',
          `has not finished a record of ${topic}/${partition} after ${Math.round(elapsedMs)} ms.`,
          { topic, partition, elapsedMs },
        );
      }
      case 'dead-letter':
        return this.#onDeadLetter(event);
    }
  }

  /** The warning is limited, so each record also gets a line of its own. */
  #onDeadLetter({
    topic,
    partition,
    offset,
    error,
  }: ConsumerEvent & { kind: 'dead-letter' }): void {
    const fields = { topic, partition, offset: Number(offset), err: error };
    this.#info('sent a record to the dead-letter topic', fields);
    this.#warn(
      'HIGHWATER_DEAD_LETTER',
      `sent offset ${offset} of ${topic}/${partition} to the dead-letter topic: ${describeError(error)}`,
      fields,
    );
  }

  #checkTopics(): void {
    const { topicsByName } = this.#context.metadata.view;
    for (const topic of this.#settings.topics) {
      if (topicsByName.has(topic)) this.#missing.delete(topic);
      else if (!this.#missing.has(topic)) {
        this.#missing.add(topic);
        const nearest = nearestWord(topic, [...topicsByName.keys()]);
        const hint = nearest === undefined ? '' : ` Did you mean "${nearest}"?`;
        this.#warn(
          'HIGHWATER_TOPIC_MISSING',
          `is waiting for topic "${topic}", which does not exist.${hint}`,
          { topic },
        );
      }
    }
  }

  /** Only the coordinator evaluates the pattern, so the member knows just that it got nothing. */
  #checkPattern(): void {
    if (!this.#awaitsPatternMatch) return;
    this.#awaitsPatternMatch = false;
    const { topicPattern } = this.#settings;
    this.#warn(
      'HIGHWATER_TOPIC_MISSING',
      `has no partitions. Either no whole topic name matches "${topicPattern}", or other members own them all.`,
      { topicPattern },
    );
  }

  #info(text: string, fields: LogFields): void {
    const { group } = this.#settings;
    this.#context.log.info(`A consumer in group "${group}" ${text}`, { group, ...fields });
  }

  #warn(code: WarningCode, text: string, fields: LogFields): void {
    const { group } = this.#settings;
    this.#context.log.warnPeriodically(code, `A consumer in group "${group}" ${text}`, {
      group,
      ...fields,
    });
  }
}
