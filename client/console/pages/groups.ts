/** The consumer groups page: partition owners, committed offsets and lag. */
import type { GroupsResponse, GroupView } from '../../../proto/console/messages.ts';
import { fetchJson } from '../api.ts';
import { formatCount, formatDuration, formatGroupLag, plural } from '../core/format.ts';
import { make, setChildren, setText } from '../dom.ts';
import type { View } from '../page-state.ts';

const refreshMs = 1_500;

export function createGroupsPage(): View {
  const status = make('p', { class: 'muted', role: 'status' }, 'Loading groups…');
  const list = make('div', {});
  let timer: ReturnType<typeof setTimeout> | undefined;
  const closed = new AbortController();
  const { signal } = closed;
  const load = async (): Promise<void> => {
    try {
      const { count: total, groups } = await fetchJson<GroupsResponse>('/api/groups', { signal });
      const shown = total > groups.length ? `, showing the first ${groups.length}` : '';
      setText(
        status,
        total === 0 ? 'There are no groups yet.' : `${plural(total, 'group')}${shown}`,
      );
      setChildren(list, ...groups.map(groupSection));
    } catch (error) {
      setText(status, `Cannot load the groups: ${error instanceof Error ? error.message : ''}`);
    }
    if (!signal.aborted) timer = setTimeout(() => void load(), refreshMs);
  };
  void load();
  return {
    element: make('div', { class: 'page' }, make('h1', {}, 'Groups'), status, list),
    title: 'Groups',
    update: () => undefined,
    close() {
      closed.abort();
      clearTimeout(timer);
    },
  };
}

function groupSection({ group, state, members, partitions }: GroupView): HTMLElement {
  const lag = formatGroupLag(partitions.map(({ lagRecords }) => lagRecords));
  return make(
    'section',
    { class: 'panel', 'data-group': group },
    make(
      'div',
      { class: 'panel-head' },
      make('h2', {}, group),
      make(
        'span',
        {
          class: `pill pill-${state === 'stable' ? 'good' : state === 'empty' ? 'plain' : 'warn'}`,
        },
        state,
      ),
      make('span', { class: 'muted' }, `${plural(members.length, 'member')}, ${lag}`),
    ),
    make(
      'div',
      { class: 'wide' },
      make(
        'table',
        { class: 'plain-table', 'aria-label': `Partitions of ${group}` },
        make(
          'thead',
          {},
          make(
            'tr',
            {},
            ...['Partition', 'Member', 'Committed', 'High watermark', 'Lag', 'Time lag'].map(
              (title) => make('th', { scope: 'col' }, title),
            ),
          ),
        ),
        make('tbody', {}, ...partitions.map(partitionRow)),
      ),
    ),
  );
}

function partitionRow(row: GroupView['partitions'][number]): HTMLElement {
  const numberCell = (value: string | null): HTMLElement =>
    make('td', { class: 'number' }, value === null ? '–' : formatCount(Number(value)));
  return make(
    'tr',
    {},
    make('td', {}, `${row.topic}/${row.partition}`),
    make('td', {}, row.member === '' ? 'unassigned' : row.member),
    numberCell(row.committed),
    numberCell(row.highWatermark),
    numberCell(row.lagRecords),
    make('td', { class: 'number' }, row.lagMs === null ? '–' : formatDuration(row.lagMs)),
  );
}
