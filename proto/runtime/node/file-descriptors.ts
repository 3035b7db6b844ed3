import { readdirSync, readFileSync } from 'node:fs';

/** Returns neither figure on a system without `/proc`, or when no file descriptor is left. */
export function fileDescriptorUsage(): { readonly open?: number; readonly limit?: number } {
  try {
    const limit = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1];
    return { open: readdirSync('/proc/self/fd').length, limit: Number(limit) };
  } catch {
    return {};
  }
}
