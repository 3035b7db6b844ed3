/**
 * Compiles clients' patterns, and matches them against the cluster's topics.
 *
 * A short pattern can keep a backtracking engine such as JavaScript's busy for minutes. RE2's
 * running time is at most proportional to the pattern's size times the name's length.
 */
import { RE2JS, RE2JSException } from 're2js';
import type { MetadataImage, TopicImage } from '../../../proto/metadata/image.ts';
import type { TopicId } from '../../../proto/model/ids.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';

const maxPatternLength = 1_000;
/** Length alone is no limit: a short pattern with `{n}` can expand to 200,000 instructions. */
const maxPatternCost = 500;
/** Unicode classes and case-folded ranges beyond ASCII take milliseconds each to compile. */
const unicodeSyntax = /\\[pP]|-(?:\\x\{|\\?\P{ASCII})/gu;
const unicodeCost = 100;
/** Quoted text, an escape, a character class, a repetition count, or any other character. */
const patternToken =
  /\\Q.*?(?:\\E|$)|\\[pPx]\{\^?\w*\}|\\.|\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]])*\]?|\{(\d+),?(\d*)\}|\(\?[a-zA-Z-]*\)|./gs;

/** In pattern terms times name characters: two worst-case names, or about 1,000 ordinary ones. */
const sliceCost = 250_000;
const slicePauseMs = 10;
/** Compiling a pattern counts as matching a name of this length. */
const compileCharacters = 100;

/** How far one pattern has got through one version of the topics. */
interface Scan {
  readonly pattern: string;
  readonly matched: Set<TopicId>;
  topics: MetadataImage['topics'];
  /** Undefined once every topic has been tested. */
  untested: Iterator<TopicImage> | undefined;
}

interface Difference {
  readonly created: TopicImage[];
  readonly deleted: TopicId[];
}

/**
 * Matches the patterns of all groups on a node, testing each pattern and topic once. One test can
 * take 11 ms, so callers share one slice of work, and what does not fit continues in the background.
 * Work is counted instead of timed, so that the simulator slices it too.
 */
export class PatternMatcher {
  readonly #clock: Clock;
  readonly #image: () => MetadataImage;
  readonly #scans = new Map<string, Scan>();
  /** Unfinished scans, which take turns. */
  readonly #backlog = new Set<Scan>();
  readonly #lists = new WeakMap<Scan['topics'], readonly TopicImage[]>();
  /** The differences from earlier versions of the topics to one version, which all scans share. */
  #differences:
    | { readonly to: Scan['topics']; readonly from: WeakMap<object, Difference> }
    | undefined;
  #budget = sliceCost;
  #isScheduled = false;

  constructor(clock: Clock, image: () => MetadataImage) {
    this.#clock = clock;
    this.#image = image;
  }

  /** The current topics that match, or undefined if the caller must ask again later. */
  match(pattern: string): ReadonlySet<TopicId> | undefined {
    const { topics } = this.#image();
    const scan = this.#scans.getOrInsertComputed(pattern, () => ({
      pattern,
      matched: new Set(),
      topics,
      untested: this.#list(topics).values(),
    }));
    if (this.#backlog.has(scan)) return undefined;
    if (scan.topics === topics && scan.untested === undefined) return scan.matched;
    const { created, deleted } = this.#difference(scan.topics, topics);
    for (const topicId of deleted) scan.matched.delete(topicId);
    scan.topics = topics;
    if (created.length > 0) scan.untested = created.values();
    if (scan.untested !== undefined) this.#advance(scan);
    return scan.untested === undefined ? scan.matched : undefined;
  }

  /** Forgets every pattern that is not in `used`, and stops matching it. */
  retain(used: Iterable<string>): void {
    if (this.#scans.size === 0) return;
    const kept = new Set(used);
    for (const [pattern, scan] of this.#scans) {
      if (kept.has(pattern)) continue;
      this.#scans.delete(pattern);
      this.#backlog.delete(scan);
    }
  }

  #difference(from: Scan['topics'], to: Scan['topics']): Difference {
    if (this.#differences?.to !== to) this.#differences = { to, from: new WeakMap() };
    const known = this.#differences.from.get(from);
    if (known !== undefined) return known;
    const difference: Difference = { created: [], deleted: [] };
    for (const { key, before, after } of to.changesSince(from)) {
      if (before?.name === after?.name) continue;
      if (before !== undefined) difference.deleted.push(key);
      if (after !== undefined) difference.created.push(after);
    }
    this.#differences.from.set(from, difference);
    return difference;
  }

  /** Scans share one list, so that a waiting pattern takes no memory per topic. */
  #list(topics: Scan['topics']): readonly TopicImage[] {
    return this.#lists.getOrInsertComputed(topics, () => topics.values());
  }

  /** Spends the budget on a scan. If that does not finish it, it goes to the end of the backlog. */
  #advance(scan: Scan): void {
    if (this.#budget > 0) this.#budget -= testTopics(scan, this.#budget);
    this.#backlog.delete(scan);
    if (scan.untested !== undefined) this.#backlog.add(scan);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.after(slicePauseMs, () => this.#runBacklog());
  }

  #runBacklog(): void {
    this.#isScheduled = false;
    this.#budget = sliceCost;
    for (const scan of this.#backlog) {
      if (this.#budget <= 0) break;
      this.#advance(scan);
    }
    // Callers get a slice of their own, so that a cheap pattern need not queue behind slow ones.
    this.#budget = sliceCost;
  }
}

/** Tests topics until the scan is finished or the budget is spent. Returns the cost. */
function testTopics(scan: Scan, budget: number): number {
  // The compiled pattern is not kept, because its DFA can grow to megabytes.
  const compiled = compilePattern(scan.pattern);
  const terms = Math.min(patternCost(scan.pattern), maxPatternCost);
  let cost = terms * compileCharacters;
  while (scan.untested !== undefined && cost < budget) {
    const next = scan.untested.next();
    if (next.done || compiled.kind === 'invalid') scan.untested = undefined;
    else {
      const { name, topicId } = next.value;
      if (compiled.matches(name)) scan.matched.add(topicId);
      cost += terms * name.length;
    }
  }
  return cost;
}

type CompiledPattern =
  | { readonly kind: 'pattern'; matches(name: string): boolean }
  | { readonly kind: 'invalid'; readonly reason: string };

/** Compiles a pattern that must match a whole topic name. */
export function compilePattern(text: string): CompiledPattern {
  if (text.length > maxPatternLength)
    return { kind: 'invalid', reason: `longer than ${maxPatternLength} characters` };
  if (patternCost(text) > maxPatternCost)
    return {
      kind: 'invalid',
      reason: `too complex: it expands to more than ${maxPatternCost} terms; use smaller {n} counts or fewer Unicode classes`,
    };
  try {
    const regex = RE2JS.compile(text);
    return { kind: 'pattern', matches: (name) => regex.testExact(name) };
  } catch (error) {
    if (error instanceof RE2JSException) return { kind: 'invalid', reason: error.message };
    throw error;
  }
}

/** Estimates a pattern's size with its repetitions written out, without the cost of compiling it. */
function patternCost(text: string): number {
  let cost = unicodeCost * (text.match(unicodeSyntax)?.length ?? 0);
  /** The cost at each open parenthesis, and at the start of the term that a count would repeat. */
  const groupStarts: number[] = [];
  let termStart = cost;
  for (const [token, min, max] of text.matchAll(patternToken)) {
    if (min !== undefined)
      cost += Math.max(1, cost - termStart) * (Math.max(1, Number(max || min)) - 1);
    else if (token === '(') groupStarts.push(cost++);
    else if (token === ')') termStart = groupStarts.pop() ?? 0;
    // These start no term, so a count after them still applies to the one before.
    else if (/^(?:[*+?]|\(\?|\\Q\\E)/.test(token)) cost++;
    else {
      termStart = cost;
      cost += token.startsWith('\\Q') ? token.length : 1;
    }
    if (cost > maxPatternCost) break;
  }
  return cost;
}
