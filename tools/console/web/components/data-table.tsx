/** A sortable table. It renders one page at a time, so long lists stay responsive. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import type { SettingView } from '../../messages.ts';
import { formatCount } from '../core/format.ts';
import { Empty, Pill } from './layout.tsx';

export interface Column<Row> {
  readonly title: string;
  readonly cell: (row: Row) => ComponentChildren;
  /** Makes the column numeric and sortable. */
  readonly value?: (row: Row) => number;
}

/** A numeric column that shows a dash for unknown values. */
export function numberColumn<Row>(
  title: string,
  read: (row: Row) => number | string | null | undefined,
  format: (value: number) => string = formatCount,
): Column<Row> {
  const value = (row: Row): number => Number(read(row) ?? -1);
  return { title, value, cell: (row) => (value(row) < 0 ? '–' : format(value(row))) };
}

export interface TableProps<Row> {
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly rowKey: (row: Row) => string | number;
  readonly empty: string;
}

const pageSize = 50;

export function DataTable<Row>({ columns, rows, rowKey, empty }: TableProps<Row>) {
  const [sortedBy, setSortedBy] = useState('');
  const [wantedPage, setPage] = useState(0);
  if (rows.length === 0) return <Empty>{empty}</Empty>;
  const sortValue = columns.find(({ title }) => title === sortedBy)?.value;
  const sorted = sortValue ? rows.toSorted((a, b) => sortValue(b) - sortValue(a)) : rows;
  const pages = Math.ceil(rows.length / pageSize);
  const page = Math.min(wantedPage, pages - 1);
  return (
    <div class="wide">
      <table class="data">
        <thead>
          <tr>
            {columns.map(({ title, value }) => (
              <th
                key={title}
                scope="col"
                class={value && 'number'}
                aria-sort={value && title === sortedBy ? 'descending' : undefined}
              >
                {value ? (
                  <button
                    type="button"
                    onClick={() => setSortedBy(title === sortedBy ? '' : title)}
                  >
                    {title}
                  </button>
                ) : (
                  title
                )}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {sorted.slice(page * pageSize, (page + 1) * pageSize).map((row) => (
            <tr key={rowKey(row)} data-row={rowKey(row)}>
              {columns.map(({ title, cell, value }) => (
                <td key={title} class={value && 'number'}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {pages > 1 && (
        <div class="pager">
          <span class="muted">
            Page {page + 1} of {pages}
          </span>
          <button type="button" disabled={page === 0} onClick={() => setPage(page - 1)}>
            Previous
          </button>
          <button type="button" disabled={page === pages - 1} onClick={() => setPage(page + 1)}>
            Next
          </button>
        </div>
      )}
    </div>
  );
}

export const settingColumns: readonly Column<SettingView>[] = [
  {
    title: 'Setting',
    cell: ({ name, description }) => (
      <>
        <b>{name}</b>
        <p class="muted prose">{description}</p>
      </>
    ),
  },
  {
    title: 'Value',
    cell: ({ value, caveat }) => (
      <>
        <code class="prose">{value || '–'}</code>
        {caveat && (
          <p>
            <Pill tone="warn">{caveat}</Pill>
          </p>
        )}
      </>
    ),
  },
  {
    title: 'Source',
    cell: ({ isDefault, isClusterDefault }) =>
      isDefault ? (
        <Pill>{isClusterDefault ? 'cluster default' : 'default'}</Pill>
      ) : (
        <Pill tone="good">custom</Pill>
      ),
  },
];
