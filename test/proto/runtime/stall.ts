/** Returns a `wait` function that counts its calls and blocks until `stalled.release()`. */
export function stall() {
  const stalled = { calls: 0, release: (): void => undefined };
  const released = new Promise<void>((resolve) => (stalled.release = resolve));
  const wait = (): Promise<void> => {
    stalled.calls++;
    return released;
  };
  return { stalled, wait };
}
