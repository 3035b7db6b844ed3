/** The lab at the playhead: the network, the logs, the totals, the events and the playback controls. */
import { useState } from 'preact/hooks';
import { Panel, Tile } from '../../../console/web/components/layout.tsx';
import {
  PartitionPicture,
  PictureLegend,
} from '../../../console/web/components/partition-picture.tsx';
import { formatCount } from '../../../console/web/core/format.ts';
import { countUntil, latestAt } from '../../../console/web/core/moments.ts';
import { type Detail, type PartitionScene, sceneScale } from '../../../console/web/core/replay.ts';
import {
  NetworkPicture,
  partyName,
  type Target,
} from '../../../console/web/lessons/network-picture.tsx';
import { formatElapsed, Scrubber, useKeys } from '../../../console/web/lessons/player.tsx';
import { Story } from '../../../console/web/lessons/story.tsx';
import { readsFromLeader } from '../messages.ts';
import { ClusterActions, type SessionProps, TargetControls } from './controls.tsx';
import { flightsAt, paces, rateAt } from './core/pacing.ts';
import { simplify, visibleNetwork } from './core/reveal.ts';
import { controlsAt, distances } from './core/scenarios.ts';
import { describeConsumer } from './core/waiting.ts';
import { Select } from './select.tsx';

export const reducedMotion = matchMedia('(prefers-reduced-motion: reduce)');

/** A truncation stays in the picture for this long. */
const truncationMs = 5_000;
/** A short log is drawn on a scale of this many records, so that they keep their size as it grows. */
const shortLog = 12;
/** The names from A to ZZ fit into the cells of a log. */
const shortNames = 26 * 27;
/** The list holds this many events on either side of the playhead. */
const listedEvents = 100;

const messageKeys = {
  records: 'records',
  ack: 'acknowledgement',
  watermark: 'high watermark',
  refusal: 'refusal',
  election: 'ISR change or election',
};

interface StageProps extends SessionProps {
  readonly canAct: boolean;
  readonly hidden: ReadonlySet<Detail>;
}

export function Stage(props: StageProps) {
  const { session, hidden } = props;
  const { run } = session;
  const atMs = run.shownMs(session.atMs);
  const [found] = run.replay.sceneAt(atMs, atMs - truncationMs);
  const sent = latestAt(run.replay.all('totals'), atMs)?.sent ?? 0;
  // The picture keeps its height: it always has the producer's row, and the events explain elections.
  const scene = found && {
    ...found,
    hidden,
    election: undefined,
    acknowledged: found.acknowledged ?? { count: 0, ranges: [] },
    ...(sent <= shortNames && { recordName: run.recordName.bind(run) }),
    maxLogEnd: Math.max(shortLog, ...found.replicas.map(({ log }) => log?.logEnd ?? 0)),
  };
  return (
    <>
      <div class="lab-pictures">
        <Cluster {...props} scene={scene} />
        {scene && (
          <div class="panel">
            <div class="pictures" data-compact="true">
              <PartitionPicture
                scene={{
                  ...scene,
                  caption: hidden.has('followers') ? 'the log' : 'the copies of the log',
                }}
                scale={sceneScale(scene, false)}
                isCompact
              />
            </div>
            <PictureLegend scenes={[scene]} />
          </div>
        )}
      </div>
      <div class="lab-events">
        <Totals session={session} />
        <ConsumerStatus {...props} scene={scene} />
        <Events {...props} />
        <Explanation {...props} />
      </div>
      <Playback {...props} scene={scene} />
    </>
  );
}

type SceneProps = StageProps & { readonly scene: PartitionScene | undefined };

function Cluster({ session, canAct, hidden, scene }: SceneProps) {
  const { atMs, run, selected } = session;
  const [chosen, onTarget] = useState<Target>({ party: 1 });
  const [network] = run.replay.networksAt(atMs);
  if (network === undefined)
    return (
      <div class="panel lab-cluster">
        {run.isAlive && <p class="empty loading">Starting the cluster…</p>}
      </div>
    );
  const { settings } = controlsAt(run.scenario, atMs);
  const lastNode = Math.max(...network.members.controllers);
  const isGone = [chosen.party, chosen.other].some((party) => Number(party) > lastNode);
  const target = isGone ? { party: 1 } : chosen;
  const flights = flightsAt(run.replay, session).map((flight) =>
    reducedMotion.matches && flight.state === 'moving' ? { ...flight, share: 0.5 } : flight,
  );
  return (
    <section class="panel lab-cluster" aria-label="Cluster">
      {canAct && <ClusterActions session={session} hasLeader={scene?.state.leader !== null} />}
      <NetworkPicture
        network={visibleNetwork(network, hidden)}
        flights={flights}
        readFrom={readsFromLeader(settings) ? undefined : Number(settings.readFrom)}
        distanceMs={distances(run.scenario, atMs)}
        {...(canAct && { target, onTarget })}
        partition={scene}
        selectedMessage={selected?.kind === 'message' ? selected : undefined}
        onMessage={(message) => session.seek(atMs, message)}
      />
      <p class="legend">
        {Object.entries({ ...messageKeys, ...(hidden.has('epochs') && { election: 'ISR change' }) })
          .filter(([, label]) => simplify(label, hidden) !== '')
          .map(([type, label]) => (
            <span key={type} class="key">
              <i class={`message-${type}`} />
              {label}
            </span>
          ))}
      </p>
      {canAct && <TargetControls {...{ session, network, target, onTarget }} />}
    </section>
  );
}

function Totals({ session: { run, atMs } }: SessionProps) {
  const totals = latestAt(run.replay.all('totals'), run.shownMs(atMs));
  const { sent = 0, acknowledged = 0, failed = 0, read = 0, lost = 0 } = totals ?? {};
  return (
    <dl class="tiles" aria-label="Records">
      <Tile name="Sent" value={formatCount(sent)} />
      <Tile name="Acked" value={formatCount(acknowledged)} />
      <Tile name="Failed" value={formatCount(failed)} tone={failed > 0 ? 'warn' : 'plain'} />
      <Tile name="Read" value={formatCount(read)} />
      <Tile name="Lost" value={formatCount(lost)} tone={lost > 0 ? 'bad' : 'plain'} />
    </dl>
  );
}

function ConsumerStatus({ session: { run, atMs }, hidden, scene }: SceneProps) {
  const [network] = run.replay.networksAt(atMs);
  const { read = 0 } = latestAt(run.replay.all('totals'), run.shownMs(atMs)) ?? {};
  const { settings } = controlsAt(run.scenario, atMs);
  const text = scene && network ? describeConsumer(scene, network, settings, read) : '';
  return <p class="lab-consumer muted">{simplify(text, hidden)}</p>;
}

function Events({ session, hidden }: StageProps) {
  const { run, atMs, selected } = session;
  const events = run.replay.all('narration');
  const current =
    selected?.kind === 'narration' ? events.indexOf(selected) : countUntil(events, atMs) - 1;
  const first = Math.max(0, current - listedEvents);
  return (
    <Panel title="Events">
      <Story
        steps={events.slice(first, current + listedEvents)}
        current={current - first}
        textOf={({ text }) => simplify(text, hidden)}
        onSelect={(event) => session.seek(event.atMs, event)}
      />
    </Panel>
  );
}

/** Explains the selection, or else the latest event. */
function Explanation({ session, hidden }: StageProps) {
  const shown = session.selected ?? latestAt(session.run.replay.all('narration'), session.atMs);
  const [title, text] = (
    shown?.kind === 'message'
      ? [`${partyName(shown.from)} → ${partyName(shown.to)}`, shown.text]
      : [shown?.text, shown?.why]
  ).map((each) => each && simplify(each, hidden));
  return (
    <section class="panel lab-why" aria-label="Explanation" aria-live="polite">
      <h2>{title ?? 'Why did that happen?'}</h2>
      {text && <p>{text}</p>}
      {!text && !session.selected && (
        <p class="muted">Select an event, or a message in the picture, to have it explained.</p>
      )}
    </section>
  );
}

function Playback(props: SceneProps) {
  const { session, canAct, hidden, scene } = props;
  const { run, atMs, isPlaying, stop, showsHeartbeats } = session;
  const toggle = (): void => (isPlaying ? session.seek(atMs) : session.play());
  useKeys({
    ' ': toggle,
    ArrowLeft: () => session.step('narration', -1),
    ArrowRight: () => session.step('narration', 1),
    ',': () => session.step('message', -1),
    '.': () => session.step('message', 1),
    s: canAct ? () => session.act({ kind: 'send' }) : undefined,
  });
  return (
    <section class="panel lab-playback" aria-label="Playback">
      <div class="bar">
        <button type="button" class="primary player-toggle" title="Space" onClick={toggle}>
          {isPlaying ? 'Pause' : 'Play'}
        </button>
        <Stepper session={session} kind="narration" noun="event" keys={['←', '→']} />
        <Stepper session={session} kind="message" noun="message" keys={[',', '.']} />
        <Select
          label="Speed"
          value={session.pace}
          options={Object.keys(paces) as (keyof typeof paces)[]}
          describe={(pace) => paces[pace].label}
          onChange={(pace) => session.change({ pace })}
        />
        {!hidden.has('isr') && (
          <label class="check" title="The messages by which nodes show that they are alive">
            <input
              type="checkbox"
              checked={showsHeartbeats}
              onClick={() => session.change({ showsHeartbeats: !showsHeartbeats })}
            />{' '}
            Heartbeats
          </label>
        )}
        {stop && atMs < stop.atMs && (
          <button type="button" onClick={() => session.skip()}>
            Skip ahead
          </button>
        )}
        <span class="lab-pace muted">{describeTime(props)}</span>
        <b class="player-time">{formatElapsed(atMs)}</b>
      </div>
      <Scrubber
        {...{ atMs, scene }}
        replay={run.replay}
        seek={(toMs) => session.seek(toMs > run.liveMs * 0.999 ? run.liveMs : toMs)}
        startMs={0}
        endMs={Math.max(run.liveMs, 0.001)}
      >
        <TimeAxis endMs={run.liveMs} hidden={hidden} />
      </Scrubber>
    </section>
  );
}

function TimeAxis({ endMs, hidden }: Pick<StageProps, 'hidden'> & { readonly endMs: number }) {
  const bands = hidden.has('followers')
    ? {}
    : hidden.has('isr')
      ? { leads: 'leader', 'in-sync': 'follower' }
      : { leads: 'leader', 'in-sync': 'in the ISR', out: 'out of the ISR' };
  return (
    <div class="strip-axis">
      <span>0 s</span>
      <span class="legend">
        Timeline: drag it to look back.
        {Object.entries(bands).map(([kind, label]) => (
          <span key={kind} class="key">
            <i class={`band-${kind}`} />
            {label}
          </span>
        ))}
      </span>
      <span>{(endMs / 1_000).toFixed(1)} s</span>
    </div>
  );
}

function describeTime({ session, canAct }: StageProps): string {
  if (session.isPlaying && session.atMs < session.run.thinnedMs) return 'Old messages are not kept';
  if (session.isLookingBack && canAct) return 'Acting now replaces what follows';
  if (!session.isPlaying) return 'Paused';
  const slowdown = Number((1 / rateAt(session.run.replay, session)).toPrecision(2));
  return slowdown > 1 ? `${formatCount(slowdown)}× slower` : '';
}

function Stepper({
  session,
  kind,
  noun,
  keys,
}: SessionProps & { kind: 'narration' | 'message'; noun: string; keys: readonly string[] }) {
  const button = (name: string, direction: 1 | -1, key: string | undefined) => (
    <button
      type="button"
      aria-label={`${name} ${noun}`}
      title={`${name} ${noun} (${key})`}
      onClick={() => session.step(kind, direction)}
    >
      {direction === 1 ? `${name} ${noun} ›` : '‹'}
    </button>
  );
  return (
    <span class="stepper">
      {button('Previous', -1, keys[0])}
      {button('Next', 1, keys[1])}
    </span>
  );
}
