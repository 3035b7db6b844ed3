/** What an event of the flight recorder is about, where that is many partitions at once. */

const many = /^\d+ partitions, such as /;

/** No topic has a space in its name, so this is never the name of a partition. */
export function summarySubject(count: number, first: string): string {
  return `${count} partitions, such as ${first}`;
}

export function isSummarySubject(subject: string): boolean {
  return many.test(subject);
}
