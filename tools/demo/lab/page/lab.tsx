/** The entry point of the lab's page. The fragment of its URL names a part of the course or holds a scenario. */
import { render } from 'preact';
import { ThemeButton } from '../../../console/web/components/theme-button.tsx';
import type { Detail } from '../../../console/web/core/replay.ts';
import type { LabData, Scenario } from '../messages.ts';
import { defaultScenario } from '../scenario.ts';
import { NewRunPanel, SettingsPanel } from './controls.tsx';
import { chapters } from './core/chapters.ts';
import { hiddenIn } from './core/reveal.ts';
import { decodeScenario } from './core/scenarios.ts';
import { ChallengeView, ChapterView, units, Welcome } from './course-view.tsx';
import { Session } from './session.ts';
import { linkPrefix, type Notice, Notices, noticeOf, SharingButtons } from './sharing.tsx';
import { reducedMotion, Stage } from './stage.tsx';

const { version, icon, worker } = JSON.parse(
  document.querySelector('#data')?.textContent ?? '',
) as LabData;
const workerUrl = URL.createObjectURL(new Blob([worker], { type: 'text/javascript' }));
const welcomeScenario: Scenario = {
  ...defaultScenario(version),
  actions: [{ kind: 'stream', perSecond: 1, atMs: 0 }],
};

let place: 'welcome' | 'sandbox' | (typeof units)[number] = 'welcome';
let notice: Notice | undefined;
let isDrawDue = false;
const session = new Session(workerUrl, welcomeScenario, redraw);

function Lab() {
  const canAct = place === 'sandbox' || (place !== 'welcome' && place.kind === 'challenge');
  const isSandbox = place === 'sandbox';
  return (
    <>
      <header class="top">
        <b class="lab-brand">
          <img src={icon} alt="" width="22" height="22" /> Highwater lab
        </b>
        <nav class="tabs" aria-label="Sections">
          <a href="#course" aria-current={isSandbox ? undefined : 'page'}>
            Course
          </a>
          <a href="#sandbox" aria-current={isSandbox ? 'page' : undefined}>
            Sandbox
          </a>
        </nav>
        <span class="lab-about muted">
          Real broker code on simulated time. It cannot connect to a real cluster.
        </span>
        <code class="muted" title={`A hash of the run so far, in Highwater ${version}`}>
          trace <span id="trace">{session.run.trace}</span>
        </code>
        <SharingButtons session={session} onNotice={notify} onOpen={openFile} />
        <ThemeButton />
      </header>
      <main class="lab" tabIndex={-1} aria-busy={session.isBusy}>
        <div class="lab-side" key={typeof place === 'string' ? place : place.path}>
          <Guide />
          {canAct && <SettingsPanel session={session} />}
          {isSandbox && <NewRunPanel session={session} />}
        </div>
        <Stage session={session} canAct={canAct} hidden={hiddenDetails()} />
      </main>
      <Notices session={session} notice={notice} onNotice={notify} />
    </>
  );
}

/** The welcome page looks like the first chapter that has three brokers. */
function hiddenDetails(): ReadonlySet<Detail> {
  if (place === 'welcome') return hiddenIn(chapters, 'followers');
  return place !== 'sandbox' && place.kind === 'chapter'
    ? hiddenIn(chapters, place.name)
    : new Set();
}

function Guide() {
  if (place === 'welcome') return <Welcome />;
  if (place === 'sandbox')
    return (
      <section class="panel guide">
        <h1>Sandbox</h1>
        <p>
          Send some records, and then break a node or a link. Select the consumer to choose how it
          reads. Drag the timeline back to try something else from any moment.
        </p>
      </section>
    );
  if (place.kind === 'challenge') return <ChallengeView session={session} unit={place} />;
  return <ChapterView session={session} unit={place} onTakeOver={enterSandbox} />;
}

function notify(next: Notice | undefined): void {
  notice = next;
  redraw();
}

/** Keeps the current run. */
function enterSandbox(): void {
  place = 'sandbox';
  if (location.hash !== '#sandbox') history.pushState(null, '', '#sandbox');
  session.change({ stop: undefined });
}

function openFile(scenario: Scenario): void {
  enterSandbox();
  playShared(scenario);
}

/** The run that is saved from here on is this version's. */
function playShared({ endMs, ...scenario }: Scenario): void {
  const text = `This scenario was made with Highwater ${scenario.version}, and this lab is ${version}. It may play differently.`;
  notify(scenario.version === version ? undefined : { tone: 'warn', text });
  session.open({ ...scenario, version });
  if (endMs !== undefined) session.change({ stop: { atMs: endMs, isFirm: false } });
  session.play();
}

function followUrl(): void {
  const { hash } = location;
  const unit = units.find(({ path }) => path === hash);
  place = unit ?? (hash === '#sandbox' || hash.startsWith(linkPrefix) ? 'sandbox' : 'welcome');
  notify(undefined);
  try {
    if (hash.startsWith(linkPrefix))
      return playShared(decodeScenario(hash.slice(linkPrefix.length)));
  } catch (error) {
    notify(noticeOf(error));
  }
  const free = place === 'welcome' ? welcomeScenario : defaultScenario(version);
  session.open(unit ? { ...unit.script, version } : free);
  if (unit?.kind === 'chapter') session.change({ stop: { atMs: unit.askAtMs, isFirm: true } });
  else if (place !== 'welcome' || !reducedMotion.matches) session.play();
}

function redraw(): void {
  if (isDrawDue) return;
  isDrawDue = true;
  queueMicrotask(() => {
    isDrawDue = false;
    render(<Lab />, document.querySelector('#lab') ?? document.body);
  });
}

addEventListener('hashchange', () => {
  followUrl();
  scrollTo(0, 0);
  document.querySelector('main')?.focus({ preventScroll: true });
});
followUrl();
