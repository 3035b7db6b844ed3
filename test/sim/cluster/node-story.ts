/** What a node logs goes into the trace and into the table of what was reached. */
import type { Logger } from '../../../proto/runtime/logger.ts';
import type { VirtualClock } from '../../support/runtime/virtual-clock.ts';
import type { World } from '../world.ts';

/** The logger of one process of a node; it says nothing once the process has ended. */
export function nodeStory(world: World, node: number, clock: VirtualClock): Logger {
  const line = (event: string, message: string, fields: object = {}): void => {
    if (clock.isStopped) return;
    // What a controller decides about a broker has its reason in the sentence.
    const reason =
      'reason' in fields ? String(fields.reason) : /^broker \d+: (.+)/.exec(message)?.[1];
    world.note(`n${node} ${event} ${JSON.stringify(fields, plain)}`);
    world.reach(event);
    if (reason !== undefined) world.reach(`${event} ${reason}`);
  };
  const logger: Logger = {
    debug() {},
    info: line,
    warn: line,
    error(event, message, fields) {
      line(event, message, fields);
      if (!clock.isStopped) world.reach(`error ${event}`);
    },
    with: () => logger,
  };
  return logger;
}

function plain(_key: string, value: unknown): unknown {
  if (typeof value === 'bigint') return String(value);
  return value instanceof Error ? value.message : value;
}
