/** What V8 collects, for as long as the process runs. Node tells of it before the next callbacks of `setImmediate`. */
import { constants, type NodeGCPerformanceDetail, PerformanceObserver } from 'node:perf_hooks';

export interface CollectionWatch {
  /** A mark of the whole heap has begun, and goes on beside the work. */
  isMarking(): boolean;
}

export function watchCollections(onCollected: (heap: 'young' | 'whole') => void): CollectionWatch {
  let isMarking = false;
  const hear = ({ detail }: { readonly entryType: string; readonly detail?: unknown }): void => {
    const { kind } = detail as NodeGCPerformanceDetail;
    if (kind === constants.NODE_PERFORMANCE_GC_INCREMENTAL) isMarking = true;
    else if (kind === constants.NODE_PERFORMANCE_GC_MINOR) onCollected('young');
    else if (kind === constants.NODE_PERFORMANCE_GC_MAJOR) {
      isMarking = false;
      onCollected('whole');
    }
  };
  const observer = new PerformanceObserver((list) => list.getEntries().forEach(hear));
  observer.observe({ type: 'gc' });
  return {
    isMarking() {
      observer.takeRecords().forEach(hear);
      return isMarking;
    },
  };
}
