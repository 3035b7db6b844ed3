/**
 * The live state that all pages share. It is updated in place, because copying ten thousand
 * partitions for each message would be slow. The app renders from its root after every change.
 */
import type { ControlsResponse, SessionResponse } from '../messages.ts';
import { fetchJson, withQuery } from './api.ts';
import { applyMessage, emptyState } from './core/cluster-state.ts';
import { hasQuorum } from './core/partition-health.ts';
import { createHistory, recordHistory } from './core/partition-history.ts';
import { createRateMeter, sampleRates } from './core/rates.ts';
import { type FeedStatus, FeedStream } from './feed-stream.ts';

const controlsPollMs = 700;
const noticeMs = 6_000;
/** Shorter interruptions of the feed are normal when it moves to another node. */
const feedGraceMs = 1_000;

class Store {
  readonly cluster = emptyState();
  readonly rates = createRateMeter();
  readonly history = createHistory();
  feed: FeedStatus = { kind: 'connecting' };
  /** Fault injection and sample traffic, which only `highwater dev` offers. */
  controls: ControlsResponse = { nodes: [] };
  session: SessionResponse | undefined;
  /** Key of the partition on display, whose lag is sampled even in a large cluster. */
  focusedPartition: string | undefined;
  notice = '';
  #noticeTimer: ReturnType<typeof setTimeout> | undefined;
  #onChange = (): void => undefined;
  readonly #stream = new FeedStream({
    onMessage: (message) => {
      applyMessage(this.cluster, message);
      if (message.kind === 'hello') void this.#loadSession();
      if (message.kind !== 'state') return;
      sampleRates(this.rates, message.nodes, message.timestampMs);
      recordHistory(this.history, this.cluster, this.focusedPartition);
    },
    onStatus: (status) => {
      this.feed = status;
      this.#onChange();
    },
  });

  get isFeedLost(): boolean {
    return this.feed.kind === 'lost' && Date.now() - this.feed.sinceMs >= feedGraceMs;
  }

  /** Whether leaders and ISRs are current. If not, no page may present them as healthy. */
  get isHealthKnown(): boolean {
    return !this.isFeedLost && hasQuorum(this.cluster);
  }

  start(onChange: () => void): void {
    this.#onChange = onChange;
    this.viewFrom('');
    void this.#pollControls();
  }

  /** Selects the node whose feed the `highwater dev` proxy serves. Empty means any node. */
  viewFrom(node: string): void {
    this.#stream.open(withQuery('', { via: node }));
  }

  /** Shows a confirmation for a few seconds. */
  notify(text: string): void {
    this.notice = text;
    clearTimeout(this.#noticeTimer);
    if (text !== '') this.#noticeTimer = setTimeout(() => this.notify(''), noticeMs);
    this.#onChange();
  }

  /** Keeps the last known controls on failure. The feed reports connection problems. */
  async loadControls(): Promise<void> {
    this.controls = await fetchJson<ControlsResponse>('/api/controls').catch(() => this.controls);
    this.#onChange();
  }

  async #loadSession(): Promise<void> {
    this.session = await fetchJson<SessionResponse>('/api/session').catch(() => this.session);
  }

  async #pollControls(): Promise<void> {
    await this.loadControls();
    const delayMs = this.controls.nodes.length === 0 ? controlsPollMs * 10 : controlsPollMs;
    setTimeout(() => void this.#pollControls(), delayMs);
  }
}

export const store = new Store();
