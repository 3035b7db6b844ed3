/** The web console's entry point: the navigation, the top bar and the page for the current URL. */
import { render } from 'preact';
import { forgetCredentials, savedCredentials } from './api.ts';
import { ConnectionBanner, SignIn } from './components/connection.tsx';
import { Empty, Loading, Page, Pill } from './components/layout.tsx';
import { ThemeButton } from './components/theme-button.tsx';
import { AccessPage } from './pages/access.tsx';
import { BrokerPage, BrokersPage } from './pages/brokers.tsx';
import { GroupPage, GroupsPage } from './pages/groups.tsx';
import { LessonPage, LessonsPage } from './pages/lessons.tsx';
import { LockPage, LocksPage } from './pages/locks.tsx';
import { OverviewPage } from './pages/overview.tsx';
import { PartitionPage } from './pages/partition.tsx';
import { QueuePage, QueuesPage } from './pages/queues.tsx';
import { SchedulesPage } from './pages/schedules.tsx';
import { TimelinePage } from './pages/timeline.tsx';
import { TopicPage } from './pages/topic.tsx';
import { TopicsPage } from './pages/topics.tsx';
import { TransactionPage, TransactionsPage } from './pages/transactions.tsx';
import { currentRoute, href } from './route.ts';
import { store } from './store.ts';

/** A section links to its first route, and is highlighted for all of them. */
const sections = [
  { label: 'Overview', kinds: [''], icon: 'M3 3h6v8H3zM13 3h6v4h-6zM3 15h6v4H3zM13 11h6v8h-6z' },
  {
    label: 'Lessons',
    kinds: ['lessons'],
    icon: 'M11 3a8 8 0 1 0 0 16 8 8 0 0 0 0-16zM9 7.5l5.5 3.5L9 14.5z',
  },
  {
    label: 'Topics',
    kinds: ['topics', 'records', 'partition'],
    icon: 'M3 7l8-4 8 4-8 4zM3 11l8 4 8-4M3 15l8 4 8-4',
  },
  {
    label: 'Groups',
    kinds: ['groups'],
    icon: 'M8 3h6v5H8zM2 15h6v4H2zM14 15h6v4h-6zM11 8v3M5 15v-4h12v4',
  },
  { label: 'Queues', kinds: ['queues'], icon: 'M3 5v12M7 5v12M11 5v12M14 11h6M17 8l3 3-3 3' },
  {
    label: 'Schedules',
    kinds: ['schedules'],
    icon: 'M11 3a8 8 0 1 0 0 16 8 8 0 0 0 0-16zM11 6v5l3 2',
  },
  {
    label: 'Transactions',
    kinds: ['transactions'],
    icon: 'M3 7h15M14 3l4 4-4 4M19 15H4M8 11l-4 4 4 4',
  },
  { label: 'Locks', kinds: ['locks'], icon: 'M4 10h14v9H4zM7 10V7a4 4 0 0 1 8 0v3M11 13v3' },
  { label: 'Brokers', kinds: ['brokers'], icon: 'M3 3h16v6H3zM3 13h16v6H3zM6 6h1M6 16h1' },
  {
    label: 'Access',
    kinds: ['access'],
    icon: 'M11 2l7 3v6c0 4-3 7-7 9-4-2-7-5-7-9V5zM8 11l2 2 4-4',
  },
  { label: 'Timeline', kinds: ['timeline'], icon: 'M2 11h4l3-7 4 14 3-7h4' },
];

function RoutedPage() {
  const { kind, name, detail } = currentRoute();
  // Lessons have clusters of their own, so they work even while this one is down.
  if (kind === 'lessons' && store.controls.hasLessons)
    return name === '' ? <LessonsPage /> : <LessonPage name={name} />;
  if (store.feed.kind === 'lost' && store.feed.status === 401) return <SignIn />;
  if (store.cluster.timestampMs === 0) return <Loading />;
  switch (kind) {
    case '':
      return <OverviewPage />;
    case 'topics':
      return name === '' ? (
        <TopicsPage />
      ) : (
        <TopicPage topic={name} tab={detail || 'records'} partition="" />
      );
    case 'records':
      return name === '' ? (
        <TopicsPage />
      ) : (
        <TopicPage topic={name} tab="records" partition={detail} />
      );
    case 'partition':
      return <PartitionPage topic={name} partition={Number(detail)} />;
    case 'groups':
      return name === '' ? <GroupsPage /> : <GroupPage group={name} />;
    case 'queues':
      return name === '' ? <QueuesPage /> : <QueuePage name={name} />;
    case 'schedules':
      return <SchedulesPage />;
    case 'transactions':
      return name === '' ? <TransactionsPage /> : <TransactionPage id={name} />;
    case 'locks':
      return name === '' ? <LocksPage /> : <LockPage name={name} />;
    case 'brokers':
      return name === '' ? <BrokersPage /> : <BrokerPage id={Number(name)} />;
    case 'access':
      return <AccessPage />;
    case 'lessons':
      return (
        <Page title="Lessons">
          <Empty>Lessons are available only in the console of "highwater dev".</Empty>
        </Page>
      );
    case 'timeline':
      return <TimelinePage />;
    default:
      return (
        <Page title="Page not found">
          <Empty>There is no page at this address.</Empty>
        </Page>
      );
  }
}

function App() {
  const { kind, path } = currentRoute();
  return (
    <>
      <button type="button" class="skip" onClick={focusMain}>
        Skip to content
      </button>
      <aside class="sidebar">
        <a class="brand" href="#/">
          <img src="/console/icon.svg" alt="" width="26" height="26" /> Highwater
        </a>
        <nav aria-label="Sections">
          {sections
            .filter(({ kinds }) => kinds[0] !== 'lessons' || store.controls.hasLessons)
            .map(({ label, kinds, icon }) => (
              <a
                key={label}
                href={href(kinds[0] ?? '')}
                aria-current={kinds.includes(kind) ? 'page' : undefined}
              >
                <svg viewBox="0 0 22 22" aria-hidden="true">
                  <path d={icon} />
                </svg>
                {label}
              </a>
            ))}
          <a href="/console/lab.html" target="_blank" rel="noreferrer">
            <svg viewBox="0 0 22 22" aria-hidden="true">
              <path d="M8 3h6M9 3v6l-5 10h14L13 9V3M7 14h8" />
            </svg>
            Lab
          </a>
        </nav>
      </aside>
      <div class="content">
        <TopBar />
        <div id="banner" role="status">
          <ConnectionBanner />
        </div>
        <main tabIndex={-1}>
          <RoutedPage key={path} />
        </main>
      </div>
      <div role="status">{store.notice !== '' && <p class="notice">{store.notice}</p>}</div>
    </>
  );
}

function TopBar() {
  const { feed, cluster, controls, session } = store;
  const labels = {
    live: `live from node ${cluster.node}`,
    connecting: 'connecting',
    lost: 'disconnected',
  };
  const signOut = (): void => {
    forgetCredentials();
    location.reload();
  };
  return (
    <header class="top">
      <span class="live" role="status" data-condition={feed.kind}>
        {labels[feed.kind]}
      </span>
      {session?.readOnlyReason && (
        <span title={session.readOnlyReason}>
          <Pill>Read-only</Pill>
        </span>
      )}
      {controls.nodes.length > 0 && (
        <select
          class="plain"
          aria-label="Node to view the cluster from"
          onChange={(event) => store.viewFrom(event.currentTarget.value)}
        >
          <option value="">View from any node</option>
          {controls.nodes.map(({ id }) => (
            <option key={id} value={id}>
              View from node {id}
            </option>
          ))}
        </select>
      )}
      <ThemeButton />
      {savedCredentials() && (
        <button type="button" class="plain" onClick={signOut}>
          Sign out {session?.principal}
        </button>
      )}
    </header>
  );
}

function focusMain(): void {
  document.querySelector('main')?.focus({ preventScroll: true });
}

let shownPath = currentRoute().path;
let frame = 0;

function draw(): void {
  render(<App />, document.querySelector('#app') ?? document.body);
  const { path } = currentRoute();
  if (path === shownPath) return;
  shownPath = path;
  scrollTo(0, 0);
  focusMain();
}

addEventListener('hashchange', draw);
// Browsers pause animation frames in hidden tabs, so those render only when shown again.
store.start(() => {
  cancelAnimationFrame(frame);
  frame = requestAnimationFrame(draw);
});
draw();
