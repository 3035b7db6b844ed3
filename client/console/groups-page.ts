/** Groups: who is in them, what each member holds, and how far they are behind. */
import type { GroupsResponse, GroupView } from '../../proto/console/messages.ts';
import { ask } from './api.ts';
import { count, lagWords, milliseconds, plural } from './core/words.ts';
import { fill, make, setText } from './element.ts';
import type { View } from './page-state.ts';

const againMs = 1_500;

export function createGroupsPage(): View {
  const status = make('p', { class: 'quiet', role: 'status' }, 'Asking the coordinators…');
  const list = make('div', {});
  let timer: ReturnType<typeof setTimeout> | undefined;
  const closed = new AbortController();
  const { signal } = closed;
  const load = async (): Promise<void> => {
    try {
      const { count: all, groups } = await ask<GroupsResponse>('/api/groups', { signal });
      const shown = all > groups.length ? `, the first ${groups.length} of them here` : '';
      setText(status, all === 0 ? 'There are no groups yet.' : `${plural(all, 'group')}${shown}`);
      fill(list, ...groups.map(groupSection));
    } catch (error) {
      setText(
        status,
        `The coordinators could not be asked: ${error instanceof Error ? error.message : ''}`,
      );
    }
    if (!signal.aborted) timer = setTimeout(() => void load(), againMs);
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
  const lag = lagWords(partitions.map(({ lagRecords }) => lagRecords));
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
      make('span', { class: 'quiet' }, `${plural(members.length, 'member')}, ${lag}`),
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
            ...['Partition', 'Member', 'Committed', 'Watermark', 'Lag', 'Waiting for'].map(
              (title) => make('th', { scope: 'col' }, title),
            ),
          ),
        ),
        make('tbody', {}, ...partitions.map(partitionRow)),
      ),
    ),
  );
}

function partitionRow(one: GroupView['partitions'][number]): HTMLElement {
  const number = (value: string | null): HTMLElement =>
    make('td', { class: 'number' }, value === null ? '–' : count(Number(value)));
  return make(
    'tr',
    {},
    make('td', {}, `${one.topic}/${one.partition}`),
    make('td', {}, one.member === '' ? 'nobody' : one.member),
    number(one.committed),
    number(one.highWatermark),
    number(one.lagRecords),
    make('td', { class: 'number' }, one.lagMs === null ? '–' : milliseconds(one.lagMs)),
  );
}
