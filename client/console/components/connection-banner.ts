/**
 * The banner for connection problems. It prompts for a token, warns when the node's metadata is
 * stale (the views would still look healthy), and reports a lost feed. After a lost feed it links
 * to other nodes' consoles and, unless the user opts out, redirects to one that should be
 * reachable.
 */
import { hasToken, saveToken } from '../api.ts';
import { findPeerConsoles } from '../core/peer-consoles.ts';
import { make, setChildren, setText } from '../dom.ts';
import type { FeedStatus } from '../feed-stream.ts';
import type { PageState } from '../page-state.ts';

const redirectAfterMs = 10_000;

export class ConnectionBanner {
  readonly #element: HTMLElement;
  readonly #state: PageState;
  readonly #onToken: () => void;
  readonly #message = make('span', {});
  /** Identifies the current content, to avoid rebuilding it. */
  #contentKey = '';
  #isRedirectCancelled = false;

  constructor(element: HTMLElement, state: PageState, onToken: () => void) {
    this.#element = element;
    this.#state = state;
    this.#onToken = onToken;
  }

  show(feed: FeedStatus): void {
    if (feed.kind === 'live' && this.#state.cluster.isStale) return this.#showStaleWarning();
    if (feed.kind === 'live' || feed.kind === 'connecting') return this.#clear();
    const { reason, status, sinceMs } = feed;
    if (status === 401) return this.#promptForToken();
    if (this.#contentKey === 'token') return;
    const { node } = this.#state.cluster;
    const lostMs = Date.now() - sinceMs;
    if (lostMs < 1_000) return;
    const others = findPeerConsoles(this.#state.cluster, location.host);
    const [target] = others.links;
    const willRedirect =
      target !== undefined &&
      others.areReachable &&
      !this.#isRedirectCancelled &&
      this.#state.controls.size === 0;
    if (willRedirect && lostMs > redirectAfterMs) {
      location.assign(`${target.url}/${location.hash}`);
      return;
    }
    const subject = node === 0 ? 'The node' : `Node ${node}`;
    const problem = status === undefined ? 'is unreachable' : 'is not sending updates';
    const secondsLeft = Math.ceil((redirectAfterMs - lostMs) / 1_000);
    const text = `${subject} ${problem}: ${reason}. Showing data from ${Math.round(lostMs / 1_000)} s ago; retrying. `;
    setText(
      this.#message,
      willRedirect ? `${text}Switching to node ${target.id} in ${secondsLeft} s. ` : text,
    );
    // Rebuilding a link or button would lose its focus and any click in progress.
    const contentKey = JSON.stringify([others.links, location.hash, willRedirect]);
    if (this.#contentKey === contentKey) return;
    this.#contentKey = contentKey;
    setChildren(
      this.#element,
      make(
        'p',
        { class: 'banner' },
        this.#message,
        ...others.links.map(({ id, url }) =>
          make('a', { href: `${url}/${location.hash}` }, `Console of node ${id} `),
        ),
        willRedirect &&
          make(
            'button',
            { type: 'button', on: { click: () => this.#cancelRedirect() } },
            'Stay here',
          ),
      ),
    );
  }

  #showStaleWarning(): void {
    const text = `Node ${this.#state.cluster.node} has lost contact with the controllers. Leaders, ISRs and broker states may be out of date.`;
    if (this.#contentKey === text) return;
    this.#clear();
    this.#contentKey = text;
    setChildren(this.#element, make('p', { class: 'banner' }, text));
  }

  #cancelRedirect(): void {
    this.#isRedirectCancelled = true;
  }

  #clear(): void {
    if (this.#contentKey === '') return;
    this.#contentKey = '';
    this.#isRedirectCancelled = false;
    setChildren(this.#element);
  }

  #promptForToken(): void {
    if (this.#contentKey === 'token') return;
    this.#contentKey = 'token';
    const input = make('input', {
      type: 'password',
      'aria-label': 'Token',
      autocomplete: 'off',
      // Other characters make `fetch` fail locally, so the prompt would never reappear.
      pattern: '[ -~]*',
      title: 'A token consists of printable ASCII characters.',
    });
    const onSubmit = (event: Event): void => {
      event.preventDefault();
      saveToken(input.value);
      this.#contentKey = '';
      setChildren(this.#element);
      this.#onToken();
    };
    setChildren(
      this.#element,
      make(
        'form',
        { class: 'banner', on: { submit: onSubmit } },
        hasToken() && make('span', { role: 'alert' }, 'The token was rejected. '),
        make('label', {}, 'This node requires authentication. Token: ', input),
        make('button', { type: 'submit' }, 'Sign in'),
      ),
    );
  }
}
