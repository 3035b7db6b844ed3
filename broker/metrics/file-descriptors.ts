/** Figures that Linux gives through `/proc`. Reading one takes a file descriptor, so it may fail. */
import { readdirSync, readFileSync } from 'node:fs';

/** Undefined on other systems. Node raises the limit to the hard one when it starts. */
export function fileDescriptorLimit(): number | undefined {
  const text = attempt(() => readFileSync('/proc/self/limits', 'utf8'));
  return Number(/^Max open files +(\d+)/m.exec(text ?? '')?.[1]) || undefined;
}

export function openFileDescriptors(): number | undefined {
  return attempt(() => readdirSync('/proc/self/fd').length);
}

export function residentBytes(): number | undefined {
  return attempt(() => process.memoryUsage.rss());
}

function attempt<Value>(read: () => Value): Value | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
