/** A page that lists groups, queues or the like. The node filters them, and sends only the first. */
import { withQuery } from '../api.ts';
import { plural } from '../core/format.ts';
import { useResource } from '../requests.ts';
import { queryValue } from '../route.ts';
import { DataTable, type TableProps } from './data-table.tsx';
import { Filter } from './forms.tsx';
import { Loaded, Page, Panel } from './layout.tsx';

interface ListPageProps<Response, Row> extends Omit<TableProps<Row>, 'rows'> {
  readonly title: string;
  /** What one row is, such as "consumer group". */
  readonly noun: string;
  /** What the filter calls the rows. Defaults to the plural of `noun`. */
  readonly items?: string;
  readonly path: string;
  readonly rowsOf: (response: Response) => readonly Row[];
}

export function ListPage<
  Response extends { readonly count: number; readonly hasMore?: boolean },
  Row,
>(props: ListPageProps<Response, Row>) {
  const { title, noun, items = `${noun}s`, path, rowsOf, empty, ...table } = props;
  const filter = queryValue('filter').trim();
  const resource = useResource<Response>(withQuery(path, { filter }));
  const heading = resource.data
    ? `${resource.data.hasMore ? 'More than ' : ''}${plural(resource.data.count, noun)}`
    : `${noun.charAt(0).toUpperCase()}${noun.slice(1)}s`;
  return (
    <Page title={title}>
      <Panel title={heading} actions={<Filter label={`Filter ${items}`} />}>
        <Loaded resource={resource}>
          {(response) => {
            const rows = rowsOf(response);
            return (
              <>
                <DataTable
                  {...table}
                  rows={rows}
                  empty={filter === '' ? empty : `No ${items} match.`}
                />
                {(response.hasMore || response.count > rows.length) && (
                  <p class="pager muted">
                    Showing the first {rows.length}. Use the filter to find others.
                  </p>
                )}
              </>
            );
          }}
        </Loaded>
      </Panel>
    </Page>
  );
}
