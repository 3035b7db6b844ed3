const maxSamples = 64;

/**
 * Tracks how long records have waited for their upload. Their timestamps cannot say, because
 * producers choose them.
 */
export class UploadBacklog {
  /** Oldest first: the records between the previous sample and `end` have waited since `sinceMs`. */
  #samples: { readonly end: number; readonly sinceMs: number }[] = [];

  update(uploadedEnd: number, committedEnd: number, nowMs: number): void {
    const samples = this.#samples.filter(({ end }) => end > uploadedEnd);
    if (committedEnd > (samples.at(-1)?.end ?? uploadedEnd))
      samples.push({ end: committedEnd, sinceMs: nowMs });
    // Merging neighbors may overstate a wait, but never hides one.
    this.#samples =
      samples.length <= maxSamples
        ? samples
        : samples.flatMap(({ end, sinceMs }, index) =>
            index % 2 === 0 ? { end: samples[index + 1]?.end ?? end, sinceMs } : [],
          );
  }

  /** The wait of the oldest record that is not uploaded, or 0. */
  lagMs(nowMs: number): number {
    return nowMs - (this.#samples[0]?.sinceMs ?? nowMs);
  }
}
