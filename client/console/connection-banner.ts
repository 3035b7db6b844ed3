/**
 * Says when the node that serves the page is gone, and where the same is found: another node's
 * dashboard, to which the page moves by itself if it can be reached and unless one says stay. Also says
 * when the node is there and out of touch: every view then looks as well as it did before.
 */
import { hasToken, keepToken } from './api.ts';
import { otherDashboards } from './core/other-dashboards.ts';
import { fill, make, setText } from './element.ts';
import type { StreamCondition } from './feed-stream.ts';
import type { PageState } from './page-state.ts';

const moveAfterMs = 10_000;

export class ConnectionBanner {
  readonly #element: HTMLElement;
  readonly #state: PageState;
  readonly #onToken: () => void;
  readonly #words = make('span', {});
  #shown = '';
  #stays = false;

  constructor(element: HTMLElement, state: PageState, onToken: () => void) {
    this.#element = element;
    this.#state = state;
    this.#onToken = onToken;
  }

  show(condition: StreamCondition): void {
    if (condition.kind === 'live' && this.#state.cluster.isStale) return this.#tellStale();
    if (condition.kind === 'live' || condition.kind === 'connecting') return this.#clear();
    const { reason, status, sinceMs } = condition;
    if (status === 401) return this.#askForToken();
    if (this.#shown === 'token') return;
    const { node } = this.#state.cluster;
    const lostMs = Date.now() - sinceMs;
    if (lostMs < 1_000) return;
    const others = otherDashboards(this.#state.cluster, location.host);
    const [target] = others.links;
    const isMoving =
      target !== undefined && others.areSure && !this.#stays && this.#state.controls.size === 0;
    if (isMoving && lostMs > moveAfterMs) {
      location.assign(`${target.url}/${location.hash}`);
      return;
    }
    const who = node === 0 ? 'The node' : `Node ${node}`;
    const how = status === undefined ? 'is gone' : 'shows nothing new';
    const left = Math.ceil((moveAfterMs - lostMs) / 1_000);
    const lost = `${who} ${how}: ${reason}. What is shown is of ${Math.round(lostMs / 1_000)} s ago; trying again. `;
    setText(this.#words, isMoving ? `${lost}Moving to node ${target.id} in ${left} s. ` : lost);
    // A link or a button that is made anew loses the focus, and the press that has begun on it.
    const offered = JSON.stringify([others.links, location.hash, isMoving]);
    if (this.#shown === offered) return;
    this.#shown = offered;
    fill(
      this.#element,
      make(
        'p',
        { class: 'banner' },
        this.#words,
        ...others.links.map(({ id, url }) =>
          make('a', { href: `${url}/${location.hash}` }, `Node ${id}’s dashboard `),
        ),
        isMoving &&
          make('button', { type: 'button', on: { click: () => this.#stay() } }, 'Stay here'),
      ),
    );
  }

  #tellStale(): void {
    const text = `Node ${this.#state.cluster.node} is out of touch with the controllers. Who leads, who is in sync and who serves is shown as it last knew, and may have changed.`;
    if (this.#shown === text) return;
    this.#clear();
    this.#shown = text;
    fill(this.#element, make('p', { class: 'banner' }, text));
  }

  #stay(): void {
    this.#stays = true;
  }

  #clear(): void {
    if (this.#shown === '') return;
    this.#shown = '';
    this.#stays = false;
    fill(this.#element);
  }

  #askForToken(): void {
    if (this.#shown === 'token') return;
    this.#shown = 'token';
    const input = make('input', {
      type: 'password',
      'aria-label': 'Token',
      autocomplete: 'off',
      // With anything else the browser sends no request, so no node would ever ask for another token.
      pattern: '[ -~]*',
      title: 'A token consists of printable ASCII characters.',
    });
    const onSubmit = (event: Event): void => {
      event.preventDefault();
      keepToken(input.value);
      this.#shown = '';
      fill(this.#element);
      this.#onToken();
    };
    fill(
      this.#element,
      make(
        'form',
        { class: 'banner', on: { submit: onSubmit } },
        hasToken() && make('span', { role: 'alert' }, 'The token was refused. '),
        make('label', {}, 'This node asks who reads. Token: ', input),
        make('button', { type: 'submit' }, 'Show'),
      ),
    );
  }
}
