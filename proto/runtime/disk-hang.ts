/** Marks failures caused by disk I/O that never returned. The thread that ran it is still blocked. */
export class DiskHang extends Error {
  override readonly name = 'DiskHang';
}

export function isCausedByDiskHang(error: unknown): boolean {
  return error instanceof DiskHang || (error instanceof Error && isCausedByDiskHang(error.cause));
}
