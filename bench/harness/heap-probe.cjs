/**
 * Loaded into a node with `--require`. Answers each IPC message with the bytes allocated on the heap
 * since the previous one, and the longest pause for garbage collection.
 */
const { GCProfiler, getHeapStatistics } = require('node:v8');

const profiler = new GCProfiler();
let usedAtStart = 0;

process.on('message', () => {
  const used = getHeapStatistics().used_heap_size;
  const usage = { allocatedBytes: used - usedAtStart, longestPauseMs: 0 };
  for (const { beforeGC, afterGC, cost } of profiler.stop()?.statistics ?? []) {
    usage.allocatedBytes +=
      beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
    usage.longestPauseMs = Math.max(usage.longestPauseMs, cost / 1000);
  }
  profiler.start();
  usedAtStart = getHeapStatistics().used_heap_size;
  process.send(usage);
});
