/** Returns a `wait` function that counts its calls and blocks until `stalled.release()`. */
export function stall() {
  const stalled = { asked: 0, release: (): void => undefined };
  const released = new Promise<void>((resolve) => (stalled.release = resolve));
  const wait = (): Promise<void> => {
    stalled.asked++;
    return released;
  };
  return { stalled, wait };
}
