/** How a log takes the settings of its topic while it is written. */
import type { LogConfig } from './log-config.ts';
import type { LogLifecycle } from './log-lifecycle.ts';

/**
 * What is written counts as stored in the page cache only once the record says flush=os: after a power
 * loss that alone tells what may be missing, since the topic may be at flush=ack again. Until then it is flushed.
 */
export function configureLog(life: LogLifecycle, config: LogConfig): void {
  const { state } = life;
  state.awaitsCache = life.isMarked && life.config.flush === 'ack' && config.flush === 'os';
  life.config = state.awaitsCache ? { ...config, flush: 'ack' } : config;
  if (!state.awaitsCache) return;
  const { config: meanwhile } = life;
  const recorded = (): void => {
    if (life.config !== meanwhile) return;
    state.awaitsCache = false;
    life.config = config;
  };
  // A record that cannot be saved ends the node.
  life.saveRecord().then(recorded, () => undefined);
}
