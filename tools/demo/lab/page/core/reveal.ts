/** Keeps the ideas of later chapters out of an earlier one's picture and events. */
import type { Detail, NetworkScene } from '../../../../console/web/core/replay.ts';
import type { Chapter } from './course.ts';

export const wordsOf: Readonly<Record<Detail, RegExp>> = {
  followers: /\b(lead|follow(er|s)|replica|watermark)/i,
  acks: /\backs\b|semi-sync/i,
  isr: /\bISR\b|\bsync\b(?<!semi-sync)|controller|heartbeat/i,
  epochs: /epoch|election/i,
};

/** The details that only the chapters after this one introduce. */
export function hiddenIn(chapters: readonly Chapter[], name: string): ReadonlySet<Detail> {
  const later = chapters.slice(chapters.findIndex((chapter) => chapter.name === name) + 1);
  return new Set(later.flatMap(({ reveals }) => reveals ?? []));
}

/** Leaves out the sentences that use a word which has not been explained. */
export function simplify(text: string, hidden: ReadonlySet<Detail>): string {
  const plain = hidden.has('acks') ? text.replace(/,? at acks=[\w-]+/, '') : text;
  const isKnown = (sentence: string) =>
    !hidden.values().some((detail) => wordsOf[detail].test(sentence));
  return plain
    .split(/(?<=\.) /)
    .filter(isKnown)
    .join(' ');
}

export function visibleNetwork(network: NetworkScene, hidden: ReadonlySet<Detail>): NetworkScene {
  const { members } = network;
  return {
    ...network,
    members: {
      ...members,
      ...(hidden.has('followers') && { brokers: members.brokers.slice(0, 1) }),
      ...(hidden.has('isr') && { controllers: [], activeControllers: [] }),
    },
  };
}
