/** One card per node, with its state, its load and any fault injection buttons. */
import type { ControlledNode, NodeAction, NodeRow } from '../../../proto/console/messages.ts';
import { ApiError, fetchJson } from '../api.ts';
import { formatBytes, formatDuration, plural } from '../core/format.ts';
import { make, reconcileChildren, setAttribute, setChildren, setText } from '../dom.ts';
import type { PageState } from '../page-state.ts';

interface Card {
  readonly element: HTMLElement;
  update(node: NodeRow, controlled: ControlledNode | undefined): void;
}

const actionLabels: Readonly<Record<NodeAction, readonly [label: string, title: string]>> = {
  kill: ['Kill', 'Terminate the node immediately, as in a crash'],
  pause: ['Pause', 'Freeze the node, as in a long garbage collection pause'],
  resume: ['Resume', 'Unfreeze the node'],
  isolate: ['Isolate', 'Disconnect the node from the other nodes'],
  slow: ['Slow', "Throttle the node's network traffic"],
  heal: ['Heal', "Restore the node's network"],
  restart: ['Restart', 'Start the node again with its existing data'],
};

export class NodeCards {
  readonly element = make('ul', { class: 'cards', 'aria-label': 'Nodes' });
  readonly #cards = new Map<number, Card>();
  readonly #elements = new Map<number, HTMLElement>();
  readonly #state: PageState;

  constructor(state: PageState) {
    this.#state = state;
  }

  update(): void {
    const { cluster, controls } = this.#state;
    reconcileChildren(
      this.element,
      this.#elements,
      cluster.nodes.map(({ id }) => id),
      (id) => {
        const card = createCard(id);
        this.#cards.set(id, card);
        return card.element;
      },
    );
    for (const node of cluster.nodes) this.#cards.get(node.id)?.update(node, controls.get(node.id));
  }
}

function createCard(id: number): Card {
  const state = make('span', { class: 'pill' });
  const roles = make('p', { class: 'card-line' });
  const load = make('p', { class: 'card-line muted' });
  const stats = make('p', { class: 'card-line muted' });
  const problem = make('p', { class: 'card-problem', role: 'alert' });
  const buttons = make('div', {
    class: 'buttons',
    role: 'group',
    'aria-label': `Inject a fault into node ${id}`,
  });
  const element = make(
    'li',
    { class: 'card', 'data-node': id },
    make('div', { class: 'card-head' }, make('h3', {}, `Node ${id}`), state),
    roles,
    load,
    stats,
    buttons,
    problem,
  );
  let renderedActions = '';
  return {
    element,
    update(node, controlled) {
      const { label, tone } = nodeStatus(node, controlled);
      setText(state, label);
      setAttribute(state, 'class', `pill pill-${tone}`);
      setText(roles, formatRoles(node));
      setText(
        load,
        `leads ${node.leaders} of ${plural(node.replicas, 'replica')}${node.rack === '' ? '' : `, rack ${node.rack}`}`,
      );
      setText(stats, formatStats(node));
      const actions = controlled?.offers.join() ?? '';
      if (actions === renderedActions) return;
      renderedActions = actions;
      setChildren(
        buttons,
        ...(controlled?.offers ?? []).map((action) => actionButton(id, action, problem)),
      );
    },
  };
}

function actionButton(id: number, action: NodeAction, problem: HTMLElement): HTMLElement {
  const [label, title] = actionLabels[action];
  const button = make(
    'button',
    { type: 'button', title, 'aria-label': `${label} node ${id}`, 'data-action': action },
    label,
  );
  button.addEventListener('click', () => {
    button.disabled = true;
    setText(problem, '');
    fetchJson(`/api/controls/${id}/${action}`, {
      method: 'POST',
      headers: { 'x-highwater-control': '1' },
    })
      .catch((error: unknown) => {
        setText(problem, error instanceof ApiError ? error.message : 'The action failed.');
      })
      .finally(() => {
        button.disabled = false;
      });
  });
  return button;
}

/** An injected fault takes priority over the state in the metadata and the node's own reports. */
function nodeStatus(
  node: NodeRow,
  controlled: ControlledNode | undefined,
): { readonly label: string; readonly tone: 'good' | 'warn' | 'bad' | 'plain' } {
  if (controlled !== undefined && controlled.condition !== 'running') {
    const isMild = controlled.condition === 'slowed' || controlled.condition === 'starting';
    return { label: controlled.condition, tone: isMild ? 'warn' : 'bad' };
  }
  if (node.state === 'fenced') return { label: 'fenced', tone: 'bad' };
  if (node.statsAgeMs === null) return { label: 'no data yet', tone: 'plain' };
  if (node.statsAgeMs > 1_500)
    return { label: `silent for ${formatDuration(node.statsAgeMs)}`, tone: 'warn' };
  if (node.state === 'stopping') return { label: 'stopping', tone: 'warn' };
  if (node.intent === 'drain') return { label: 'draining', tone: 'warn' };
  if (node.stats?.isReady === false) return { label: 'not ready', tone: 'warn' };
  if (node.state === 'controller') return { label: 'running', tone: 'good' };
  return { label: 'active', tone: 'good' };
}

function formatRoles(node: NodeRow): string {
  const voter =
    node.voter === 'active'
      ? 'active controller'
      : node.voter === 'voter'
        ? 'standby controller'
        : (node.voter ?? '');
  return node.state === 'controller' ? voter : ['broker', voter].filter(Boolean).join(', ');
}

function formatStats({ stats, address }: NodeRow): string {
  if (stats === null) return address;
  const loop = formatDuration(stats.loopDelayUs / 1_000);
  return `${address === '' ? '' : `${address} · `}${formatBytes(stats.residentBytes)} · loop delay ${loop}`;
}
