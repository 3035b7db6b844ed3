/** The subject of a cluster event that summarizes the same change to many partitions. */

const summaryPattern = /^\d+ partitions, such as /;

/** Topic names cannot contain spaces, so the result never collides with a partition name. */
export function summarySubject(count: number, first: string): string {
  return `${count} partitions, such as ${first}`;
}

export function isSummarySubject(subject: string): boolean {
  return summaryPattern.test(subject);
}
