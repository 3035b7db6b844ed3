/** The building blocks of a page: its frame, panels, summary figures and placeholder states. */

import type { ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import { consoleGuides } from '../../guides.ts';
import { type Health, healthLabels } from '../core/partition-health.ts';
import type { Resource } from '../requests.ts';
import { store } from '../store.ts';

export type Tone = 'good' | 'warn' | 'bad' | 'plain';

export interface Parent {
  readonly children?: ComponentChildren;
}

interface PageProps extends Parent {
  readonly title: string;
  readonly parent?: readonly [label: string, href: string];
  readonly status?: ComponentChildren;
  readonly actions?: ComponentChildren;
}

export function Page({ title, parent, status, actions, children }: PageProps) {
  useEffect(() => {
    document.title = `${title} – Highwater`;
  }, [title]);
  return (
    <div class="page">
      <div class="page-head">
        {parent && (
          <a class="crumb" href={parent[1]}>
            {parent[0]}
          </a>
        )}
        <h1>{title}</h1>
        {status}
        <div class="actions">{actions}</div>
      </div>
      {children}
    </div>
  );
}

export function Panel({
  title,
  actions,
  children,
}: Pick<PageProps, 'title' | 'actions' | 'children'>) {
  return (
    <section class="panel" aria-label={title}>
      <div class="panel-head">
        <h2>{title}</h2>
        <div class="actions">{actions}</div>
      </div>
      {children}
    </section>
  );
}

export function Pill({ tone = 'plain', children }: Parent & { readonly tone?: Tone }) {
  return <span class={`pill pill-${tone}`}>{children}</span>;
}

export function HealthPill({ health }: { readonly health: Health }) {
  if (!store.isHealthKnown) return <Pill tone="warn">unknown</Pill>;
  const tone = health === 'in-sync' ? 'good' : health === 'under-replicated' ? 'warn' : 'bad';
  return <Pill tone={tone}>{healthLabels[health]}</Pill>;
}

export interface TileProps {
  readonly name: string;
  readonly value: string | number;
  readonly note?: string;
  readonly tone?: Tone;
}

/** A summary figure. Place it in a `<dl class="tiles">`. */
export function Tile({ name, value, note, tone = 'plain' }: TileProps) {
  return (
    <div class={`tile tile-${tone}`} data-tile={name.toLowerCase().replaceAll(' ', '-')}>
      <dt>{name}</dt>
      <dd class="tile-value">{value}</dd>
      {note && <dd class="tile-note">{note}</dd>}
    </div>
  );
}

export function Empty({ children }: Parent) {
  return <p class="empty">{children}</p>;
}

export function Loading() {
  return (
    <p class="empty loading" role="status">
      Loading…
    </p>
  );
}

export function Problem({ text }: { readonly text: string | undefined }) {
  return text ? (
    <p class="problem" role="alert">
      <WithGuideLink text={text} />
    </p>
  ) : null;
}

/** Turns the path of a guide in `text` into a link to the node's own copy of it. */
export function WithGuideLink({ text }: { readonly text: string }) {
  const guide = consoleGuides.find((name) => text.includes(`docs/operations/${name}`));
  if (guide === undefined) return <>{text}</>;
  const path = `docs/operations/${guide}`;
  const at = text.indexOf(path);
  return (
    <>
      {text.slice(0, at)}
      <a href={`/console/${guide}`} target="_blank" rel="noreferrer">
        {path}
      </a>
      {text.slice(at + path.length)}
    </>
  );
}

/** Renders a resource, or its loading or error state. */
export function Loaded<Data>({
  resource,
  children,
}: {
  readonly resource: Resource<Data>;
  readonly children: (data: Data) => ComponentChildren;
}) {
  if (resource.error !== undefined)
    return <Problem text={`Loading failed: ${resource.error}. Retrying.`} />;
  return resource.data === undefined ? <Loading /> : <>{children(resource.data)}</>;
}
