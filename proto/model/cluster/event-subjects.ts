/** The subjects of cluster events about a group, or about the same change to many partitions. */

const summaryPattern = /^\d+ partitions, such as /;
const groupPrefix = 'group ';

/** Topic names cannot contain spaces, so the result never collides with a partition name. */
export function summarySubject(count: number, first: string): string {
  return `${count} partitions, such as ${first}`;
}

export function isSummarySubject(subject: string): boolean {
  return summaryPattern.test(subject);
}

export function groupSubject(group: string): string {
  return groupPrefix + group;
}

/** Returns the group's name, or undefined if the event is about something else. */
export function parseGroupSubject(subject: string): string | undefined {
  return subject.startsWith(groupPrefix) ? subject.slice(groupPrefix.length) : undefined;
}
