/** The controls with which the user acts on the lab's cluster. */
import { useState } from 'preact/hooks';
import type { Party } from '../../../console/lesson-messages.ts';
import { Panel } from '../../../console/web/components/layout.tsx';
import { formatDuration } from '../../../console/web/core/format.ts';
import { faultOf } from '../../../console/web/core/network-layout.ts';
import type { NetworkScene } from '../../../console/web/core/replay.ts';
import { partyName, type Target } from '../../../console/web/lessons/network-picture.tsx';
import {
  type Action,
  consistencies,
  type LabSettings,
  type Links,
  labLimits,
  type NodeAction,
  networkPresets,
  type ReadSettings,
} from '../messages.ts';
import { nodesOf } from '../scenario.ts';
import { controlsAt } from './core/scenarios.ts';
import { Select } from './select.tsx';
import type { Session } from './session.ts';

export interface SessionProps {
  readonly session: Session;
}

function ActionButton(props: SessionProps & { label: string; hint: string; action: Action }) {
  return (
    <button type="button" title={props.hint} onClick={() => props.session.act(props.action)}>
      {props.label}
    </button>
  );
}

const acksHints: Readonly<Record<LabSettings['acks'], string>> = {
  leader: 'A record is acknowledged once the leader has it.',
  'semi-sync': 'A record is acknowledged once a majority of the replicas has it.',
  all: 'A record is acknowledged once every in-sync replica has it.',
};

const flushHints: Readonly<Record<LabSettings['flush'], string>> = {
  ack: 'A record counts as stored once it is on the disk.',
  os: 'A record counts as stored while it is still in memory, where a power cut erases it.',
};

export function SettingsPanel({ session }: SessionProps) {
  const { scenario } = session.run;
  const { settings, perSecond } = controlsAt(scenario, session.atMs);
  const bind = <Name extends keyof LabSettings>(name: Name) => ({
    value: settings[name],
    onChange: (value: LabSettings[Name]) =>
      session.act({ kind: 'configure', settings: { [name]: value } }),
  });
  return (
    <Panel title="Settings">
      <div class="settings">
        <Select
          label="Stream"
          hint="The producer can keep sending records."
          value={perSecond}
          options={[0, 1, 2, 5, labLimits.recordsPerSecond]}
          describe={(count) => (count === 0 ? 'off' : `${count} a second`)}
          onChange={(count) => session.act({ kind: 'stream', perSecond: count })}
        />
        <Select
          label="Acks"
          hint={acksHints[settings.acks]}
          options={['leader', 'semi-sync', 'all'] as const}
          {...bind('acks')}
        />
        <Select
          label="Min ISR"
          hint="With fewer in-sync replicas, writes at acks=all are refused."
          options={range(1, scenario.replicas)}
          {...bind('minIsr')}
        />
        <Select
          label="Lag limit"
          hint="A follower that is behind for this long leaves the ISR."
          options={[250, 500, 1_000, 3_000, 10_000, 30_000]}
          describe={formatDuration}
          {...bind('maxLagMs')}
        />
        <Select
          label="Flush"
          hint={flushHints[settings.flush]}
          options={['ack', 'os'] as const}
          {...bind('flush')}
        />
        <Select
          label="Network"
          hint={`Round trips: ${networkPresets[settings.network].summary}.`}
          options={Object.keys(networkPresets) as LabSettings['network'][]}
          {...bind('network')}
        />
      </div>
    </Panel>
  );
}

/** The size of the cluster cannot change during a run. */
export function NewRunPanel({ session }: SessionProps) {
  const { scenario } = session.run;
  const start = (brokers: number, wanted: number): void => {
    const replicas = Math.min(brokers, wanted);
    const { settings } = controlsAt(scenario, session.atMs);
    const minIsr = Math.min(settings.minIsr, replicas);
    session.open({
      ...scenario,
      brokers,
      replicas,
      settings: { ...settings, minIsr },
      actions: [],
    });
    session.play();
  };
  const restart = (
    <button type="button" onClick={() => start(scenario.brokers, scenario.replicas)}>
      Start over
    </button>
  );
  return (
    <Panel title="New run" actions={restart}>
      <div class="bar">
        <Select
          label="Brokers"
          value={scenario.brokers}
          options={range(labLimits.minBrokers, labLimits.maxBrokers)}
          onChange={(brokers) => start(brokers, scenario.replicas)}
        />
        <Select
          label="Replicas"
          value={scenario.replicas}
          options={range(1, scenario.brokers)}
          onChange={(replicas) => start(scenario.brokers, replicas)}
        />
      </div>
    </Panel>
  );
}

/** The actions that are not about one party or link. */
export function ClusterActions({ session, hasLeader }: SessionProps & { hasLeader: boolean }) {
  return (
    <div class="bar cluster-actions">
      <button type="button" class="primary" title="s" onClick={() => session.act({ kind: 'send' })}>
        Send a record
      </button>
      {!hasLeader && (
        <ActionButton
          session={session}
          label="Force an election"
          hint="Make a running replica the leader, even if acknowledged records are lost."
          action={{ kind: 'force-election' }}
        />
      )}
      <ActionButton
        session={session}
        label="Heal all links"
        hint="Undo every cut and delay."
        action={{ kind: 'heal-all' }}
      />
    </div>
  );
}

const nodeActions: Readonly<Record<NodeAction, readonly [label: string, hint: string]>> = {
  crash: ['Crash', 'Kill its process. What it has handed to the operating system survives.'],
  'cut-power': ['Cut power', 'Stop its machine. Only what has been flushed to the disk survives.'],
  freeze: ['Freeze', 'Pause its process. Its connections stay open, but it answers nothing.'],
  resume: ['Resume', 'Let its process continue where it was frozen.'],
  restart: ['Restart', 'Start it. If it is running, shut it down cleanly first.'],
  wipe: ['Wipe disk', 'Stop it and erase its disk. Restart it to bring it back empty.'],
};

interface TargetProps extends SessionProps {
  readonly network: NetworkScene;
  readonly target: Target;
  readonly onTarget: (target: Target) => void;
}

/** Acts on the selected party or link. */
export function TargetControls(props: TargetProps) {
  const { session, target, onTarget } = props;
  const { party, other } = target;
  const { brokers, controllers } = nodesOf(session.run.scenario);
  const nodes = [...brokers, ...controllers].filter((node) => node !== party);
  const clients = brokers.some((node) => node === party) ? (['producer', 'consumer'] as const) : [];
  const peers: Party[] = typeof party === 'number' ? [...nodes, ...clients] : [...brokers];
  return (
    <div class="target" role="group" aria-label="Actions on the selection">
      <div class="bar">
        <b>{partyName(party)}</b>
        <Select<Party | undefined>
          label="Act on"
          value={other}
          options={[undefined, ...peers]}
          describe={(peer) =>
            peer === undefined ? 'itself' : `its link to ${partyName(peer).toLowerCase()}`
          }
          onChange={(peer) => onTarget({ party, other: peer })}
        />
        <span class="actions muted">Select any node or link in the picture.</span>
      </div>
      {other !== undefined ? (
        <LinkControls key={`${party} ${other}`} {...props} other={other} />
      ) : (
        <div class="bar">
          {typeof party === 'number' && <NodeButtons {...props} node={party} />}
          {party === 'consumer' && <ReadControls session={session} />}
          <ActionButton
            session={session}
            label="Isolate"
            hint="Cut its links to all nodes. Clients can still reach an isolated broker."
            action={{ kind: 'cut', from: party, to: nodes }}
          />
          <ActionButton
            session={session}
            label="Reconnect"
            hint="Heal all of its links."
            action={{ kind: 'heal', from: party, to: [...nodes, ...clients] }}
          />
          {typeof party === 'number' && (
            <Select
              label="Disk"
              value={controlsAt(session.run.scenario, session.atMs).flushMs.get(party) ?? 0}
              options={[0, 50, 500, 5_000]}
              describe={(ms) => (ms === 0 ? 'fast' : formatDuration(ms))}
              onChange={(flushMs) => session.act({ kind: 'slow-disk', node: party, flushMs })}
            />
          )}
        </div>
      )}
    </div>
  );
}

function NodeButtons({ session, network, node }: TargetProps & { readonly node: number }) {
  const pause = network.conditions.get(node) === 'frozen' ? 'resume' : 'freeze';
  return (['crash', 'cut-power', pause, 'restart', 'wipe'] as const).map((kind, index) => {
    const [label, hint] = nodeActions[kind];
    return <ActionButton key={index} {...{ session, label, hint }} action={{ kind, node }} />;
  });
}

function ReadControls({ session }: SessionProps) {
  const { scenario } = session.run;
  const { settings } = controlsAt(scenario, session.atMs);
  const configure = (changes: Partial<ReadSettings>) =>
    session.act({ kind: 'configure', settings: changes });
  return (
    <>
      <ActionButton
        session={session}
        label="Read the log"
        hint="Read it once from the start, as the user who wrote the records would."
        action={{ kind: 'read' }}
      />
      <Select<ReadSettings['readFrom']>
        label="Read from"
        value={settings.readFrom}
        options={['leader', ...range(1, scenario.replicas)]}
        describe={(from) => (from === 'leader' ? from : `node ${from}`)}
        onChange={(readFrom) => configure({ readFrom })}
      />
      <Select
        label="Consistency"
        value={settings.consistency}
        options={consistencies}
        onChange={(consistency) => configure({ consistency })}
      />
    </>
  );
}

function LinkControls(props: TargetProps & { readonly other: Party }) {
  const { session, network, other } = props;
  const { party } = props.target;
  const [sender, setSender] = useState<Party | undefined>();
  const [from, to] = sender === other ? [other, party] : [party, other];
  const links: Links = { from, to: [to], ...(sender !== undefined && { isOneWay: true }) };
  return (
    <div class="bar">
      <Select<Party | undefined>
        label="Direction"
        value={sender}
        options={[undefined, party, other]}
        describe={(each) =>
          each === undefined ? 'both ways' : `only from ${partyName(each).toLowerCase()}`
        }
        onChange={setSender}
      />
      <ActionButton
        session={session}
        label="Cut"
        hint="Like an unplugged cable: messages wait, and neither end is told."
        action={{ kind: 'cut', ...links }}
      />
      <ActionButton
        session={session}
        label="Heal"
        hint="Undo the cut and the delay."
        action={{ kind: 'heal', ...links }}
      />
      <Select
        label="Delay"
        value={faultOf(network.links, { from, to })?.delayMs ?? 0}
        options={[0, 20, 200, 800, 3_000]}
        describe={(ms) => (ms === 0 ? 'none' : formatDuration(ms))}
        onChange={(delayMs) => session.act({ kind: 'delay', ...links, delayMs })}
      />
    </div>
  );
}

function range(first: number, last: number): number[] {
  return Array.from({ length: last - first + 1 }, (_, index) => first + index);
}
