/** Where records go that may go anywhere: in a partition that takes none they would wait until their deadline. */
import { effectiveMinIsr, readTopicSettings } from '../../proto/model/topic-settings.ts';
import type { TopicView } from '../metadata/cluster-view.ts';

/** Those that take writes at `all`; else those that have a leader; else all. */
export function fittestPartitions({ partitions, config }: TopicView): ReadonlySet<number> {
  const settings = readTopicSettings(config);
  const led = partitions.filter(({ leader }) => leader !== undefined);
  const whole = led.filter(
    ({ isr, replicas }) => isr.length >= effectiveMinIsr(settings, replicas.length),
  );
  const fittest = [whole, led].find(({ length }) => length > 0) ?? partitions;
  return new Set(fittest.map(({ partition }) => partition));
}
