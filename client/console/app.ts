/**
 * The web console's entry point. Applies the live feed to the page state, routes the URL hash to a
 * view, and renders at most once per animation frame.
 */
import type { ControlsResponse } from '../../proto/console/messages.ts';
import { fetchJson } from './api.ts';
import { ConnectionBanner } from './components/connection-banner.ts';
import { applyMessage } from './core/cluster-state.ts';
import { recordHistory } from './core/partition-history.ts';
import { sampleRates } from './core/rates.ts';
import { make, setAttribute, setChildren, setText } from './dom.ts';
import { type FeedStatus, FeedStream } from './feed-stream.ts';
import { createPageState, type View } from './page-state.ts';
import { createGroupsPage } from './pages/groups.ts';
import { createOverview } from './pages/overview.ts';
import { createPartitionPage } from './pages/partition.ts';
import { createRecordsPage } from './pages/records.ts';
import { createTimelinePage } from './pages/timeline.ts';
import { themeButton } from './theme.ts';

const controlsPollMs = 700;

const state = createPageState();
const main = byId('main');
const statusLabel = make('span', { class: 'live', role: 'status' }, 'connecting');
const nodeSelector = make('select', {
  id: 'seen-by',
  'aria-label': 'Node to view the cluster from',
});
let view: View | undefined;
let isRenderScheduled = false;

const banner = new ConnectionBanner(byId('banner'), state, () => openStream());
const stream = new FeedStream({
  onMessage(message) {
    applyMessage(state.cluster, message);
    if (message.kind === 'state') {
      sampleRates(state.rates, message.nodes, message.wallMs);
      recordHistory(state.history, state.cluster, view?.focusedPartition?.());
    }
    scheduleRender();
  },
  onStatus(status) {
    banner.show(status);
    showStatus(status);
  },
});

function byId(id: string): HTMLElement {
  return document.querySelector<HTMLElement>(`#${id}`) ?? document.body;
}

function openStream(): void {
  stream.open(nodeSelector.value === '' ? '' : `?via=${nodeSelector.value}`);
}

/** Browsers pause animation frames in hidden tabs, so those render only when shown again. */
function scheduleRender(): void {
  if (isRenderScheduled) return;
  isRenderScheduled = true;
  requestAnimationFrame(() => {
    isRenderScheduled = false;
    updateNodeSelector();
    view?.update();
  });
}

function showStatus(status: FeedStatus): void {
  const isLive = status.kind === 'live';
  setAttribute(statusLabel, 'data-condition', status.kind);
  setText(statusLabel, isLive ? `live from node ${state.cluster.node}` : 'disconnected');
}

/** The selector is shown only behind the `highwater dev` proxy, which can serve any node's feed. */
function updateNodeSelector(): void {
  nodeSelector.hidden = state.controls.size === 0;
  const nodes = state.cluster.nodes.map(({ id }) => id);
  if (nodeSelector.dataset['nodes'] === nodes.join()) return;
  nodeSelector.dataset['nodes'] = nodes.join();
  const chosen = nodeSelector.value;
  setChildren(
    nodeSelector,
    make('option', { value: '' }, 'view from any node'),
    ...nodes.map((id) => make('option', { value: id }, `view from node ${id}`)),
  );
  nodeSelector.value = chosen;
}

function navigate(): void {
  view?.close?.();
  view = createView(location.hash);
  document.title = `${view.title} – Highwater`;
  setChildren(main, view.element);
  for (const link of document.querySelectorAll('#views a')) {
    const [, kind = ''] = (link.getAttribute('href') ?? '').split('/');
    const isCurrent = location.hash.replace(/^#\//, '').split('/')[0] === kind;
    setAttribute(link, 'aria-current', isCurrent ? 'page' : undefined);
  }
  scrollTo(0, 0);
  view.update();
}

function createView(hash: string): View {
  // Do not URL-decode: topic names never need escaping, and a malformed escape would throw.
  const [kind = '', name = '', number = '0'] = hash.replace(/^#\//, '').split('/');
  switch (kind) {
    case 'partition':
      return createPartitionPage(state, name, Number(number));
    case 'records':
      return createRecordsPage(state, name, Number(number));
    case 'groups':
      return createGroupsPage();
    case 'timeline':
      return createTimelinePage(state);
    default:
      return createOverview(state);
  }
}

/** Polls the fault injection controls. A plain node has none, so it is polled less often. */
async function pollControls(): Promise<void> {
  for (;;) {
    try {
      const { nodes } = await fetchJson<ControlsResponse>('/api/controls');
      state.controls = new Map(nodes.map((node) => [node.id, node]));
      scheduleRender();
    } catch {
      // Keep the last known controls. The feed reports connection problems.
    }
    const ms = state.controls.size === 0 ? controlsPollMs * 10 : controlsPollMs;
    await new Promise((resolve) => setTimeout(resolve, ms));
  }
}

nodeSelector.addEventListener('change', openStream);
byId('top-end').append(
  statusLabel,
  nodeSelector,
  themeButton(() => view?.repaint?.()),
);
addEventListener('hashchange', () => {
  navigate();
  main.focus({ preventScroll: true });
});
addEventListener('resize', scheduleRender);
document.querySelector('.skip')?.addEventListener('click', (event) => {
  event.preventDefault();
  main.focus();
});
navigate();
openStream();
void pollControls();
