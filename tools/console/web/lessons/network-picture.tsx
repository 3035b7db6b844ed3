/** Draws one moment of a cluster: its parties, the links between them, and the messages on those. */
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { LinkState, Message, Party } from '../../lesson-messages.ts';
import { isSilentWhen, roleLabel, standingOf } from '../components/partition-picture.tsx';
import { formatDuration } from '../core/format.ts';
import {
  type Box,
  Curve,
  type Distance,
  farMs,
  faultOf,
  type PlacedFlight,
  type Point,
  placeParties,
} from '../core/network-layout.ts';
import type { NetworkScene, PartitionScene } from '../core/replay.ts';

/** A party, or its link to `other`. */
export interface Target {
  readonly party: Party;
  readonly other?: Party | undefined;
}

interface Props {
  readonly network: NetworkScene;
  /** Gives the brokers their roles. */
  readonly partition: PartitionScene | undefined;
  /** How long a message takes between two parties, apart from faults. */
  readonly distanceMs?: Distance;
  /** The node that the consumer reads from, if that is not the leader. */
  readonly readFrom?: number | undefined;
  readonly flights?: readonly PlacedFlight[];
  readonly target?: Target | undefined;
  /** Makes the parties and links selectable. */
  readonly onTarget?: ((target: Target) => void) | undefined;
  readonly selectedMessage?: Message | undefined;
  readonly onMessage?: (message: Message) => void;
}

export function NetworkPicture(props: Props) {
  const { network, flights = [] } = props;
  const [frame, { width, height }] = useSize();
  const boxes = placeParties(network.members, width, height, props.distanceMs);
  const boxOf = (party: Party) => boxes.find((box) => box.party === party);
  const pairs = boxes.flatMap((one, index) =>
    boxes.slice(index + 1).map((other) => ({ one, other })),
  );
  return (
    <div class="network" ref={frame} data-rows={new Set(boxes.map(({ row }) => row)).size}>
      <svg width={width} height={height} role="group" aria-label="The cluster and its links">
        <text class="network-note" y="12">
          {network.members.cluster}
        </text>
        {pairs.map(({ one, other }) => (
          <Link key={`${one.party} ${other.party}`} {...props} one={one} other={other} />
        ))}
        {boxes.map((box) => (
          <PartyBox key={box.party} {...props} box={box} />
        ))}
        {flights.map((flight) => {
          const [from, to] = [boxOf(flight.message.from), boxOf(flight.message.to)];
          const point = from && to && new Curve(from, to).at(flight.share, 9);
          return point && <Envelope key={flight.message.id} {...props} {...{ flight, point }} />;
        })}
      </svg>
    </div>
  );
}

/** The picture is laid out in real pixels, so that its text has the same size on any screen. */
function useSize() {
  const frame = useRef<HTMLDivElement>(null);
  const [size, setSize] = useState({ width: 600, height: 240 });
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => {
      if (entry !== undefined && entry.contentRect.width > 0) setSize(entry.contentRect);
    });
    if (frame.current) observer.observe(frame.current);
    return () => observer.disconnect();
  }, []);
  return [frame, size] as const;
}

function Link(props: Props & { readonly one: Box; readonly other: Box }) {
  const { network, one, other, flights = [], target, onTarget } = props;
  const joins = (a: Party | undefined, b: Party | undefined): boolean =>
    (a === one.party && b === other.party) || (a === other.party && b === one.party);
  const forth = faultOf(network.links, { from: one.party, to: other.party });
  const back = faultOf(network.links, { from: other.party, to: one.party });
  const isSelected = joins(target?.party, target?.other);
  const isBusy = flights.some(({ message }) => joins(message.from, message.to));
  if (!isSelected && !isBusy && !forth && !back && !isInUse(props, one, other)) return null;
  const curve = new Curve(one, other);
  const isCut = forth?.condition === 'cut' || back?.condition === 'cut';
  const distanceMs = props.distanceMs?.(one.party, other.party) ?? 0;
  const showsDistance = distanceMs >= farMs && other.row === 'broker' && !forth && !back;
  const isSymmetric = forth && back && faultLabel(forth) === faultLabel(back);
  return (
    <g
      class={`link link-${isCut ? 'cut' : forth || back ? 'slow' : isBusy ? 'busy' : 'working'}`}
      data-link={`${one.party}-${other.party}`}
      data-selected={isSelected}
      onPointerDown={onTarget && (() => onTarget({ party: one.party, other: other.party }))}
    >
      {onTarget && <path class="link-handle" d={curve.path} />}
      <path class="link-line" d={curve.path} />
      {showsDistance && <DistanceMark ms={distanceMs} point={curve.at(0.5)} />}
      {forth && <FaultMark link={forth} curve={curve} isOneWay={!isSymmetric} />}
      {back && !isSymmetric && <FaultMark link={back} curve={new Curve(other, one)} isOneWay />}
    </g>
  );
}

/** Drawing every link would hide those that matter. `one` is in the same row as `other`, or above it. */
function isInUse({ network, partition, target, readFrom }: Props, one: Box, other: Box): boolean {
  const touches = (party: Party | null | undefined) => party === one.party || party === other.party;
  if (one.row === 'client' && other.row !== 'broker') return false;
  if (one.row === 'controller') return true;
  if (other.row === 'controller')
    return target?.party === other.party || network.members.activeControllers.some(touches);
  if (touches(target?.party)) return true;
  if (one.party === 'consumer' && readFrom !== undefined) return touches(readFrom);
  const replica = partition?.replicas.find(({ node }) => node === other.party);
  if (one.party === 'producer' && partition && replica && standingOf(partition, replica).isDeposed)
    return true;
  const isSmall = one.row === 'broker' && network.members.brokers.length <= 3;
  return isSmall || partition === undefined || touches(partition.state.leader);
}

function DistanceMark({ ms, point }: { readonly ms: number; readonly point: Point }) {
  return (
    <g class="distance" transform={`translate(${point.x} ${point.y})`}>
      <title>A message takes {formatDuration(ms)} each way</title>
      <rect x="-22" y="-8" width="44" height="16" rx="8" />
      <text>{formatDuration(ms)}</text>
    </g>
  );
}

function faultLabel({ condition, delayMs }: LinkState): string {
  return condition === 'cut' ? 'cut' : delayMs > 0 ? `+${formatDuration(delayMs)}` : 'slow';
}

/** The mark of a fault in one direction is on that direction's side of the link, with an arrow. */
function FaultMark(props: { link: LinkState; curve: Curve; isOneWay: boolean }) {
  const { link, curve, isOneWay } = props;
  const { x, y, angle } = curve.at(0.5, isOneWay ? 10 : 0);
  const label = faultLabel(link);
  const width = 12 + label.length * 7 + (isOneWay ? 14 : 0);
  return (
    <g class={`fault fault-${link.condition}`} transform={`translate(${x} ${y})`}>
      <title>
        {`${partyName(link.from)} ${isOneWay ? 'to' : 'and'} ${partyName(link.to)}: ${link.condition}`}
      </title>
      <rect x={-width / 2} y="-9" width={width} height="18" rx="9" />
      <text x={isOneWay ? 7 : 0}>{label}</text>
      {isOneWay && (
        <path d="M-5 0H5M1-4L5 0L1 4" transform={`translate(${10 - width / 2}) rotate(${angle})`} />
      )}
    </g>
  );
}

export function partyName(party: Party): string {
  if (typeof party === 'number') return `Node ${party}`;
  return party === 'producer' ? 'Producer' : 'Consumer';
}

/** The style of a party, and the words under its name. */
function describe({ network, partition }: Props, { party, row }: Box): readonly [string, string] {
  const isActive = network.members.activeControllers.some((node) => node === party);
  if (row === 'client') return ['client', ''];
  if (row === 'controller')
    return isActive ? ['active', 'active controller'] : ['standby', 'standby controller'];
  const replica = partition?.replicas.find(({ node }) => node === party);
  if (partition === undefined) return ['standby', 'broker'];
  if (replica === undefined) return ['standby', 'no replica'];
  const { role, isDeposed } = standingOf(partition, replica);
  if (isDeposed) return ['deposed', 'believes it leads'];
  return [role, roleLabel(partition, role === 'eligible' ? 'out' : role)];
}

function PartyBox(props: Props & { readonly box: Box }) {
  const { network, box, target, onTarget } = props;
  const { party, row, width, height } = box;
  const [style, words] = describe(props, box);
  const condition = network.conditions.get(party) ?? 'running';
  const select = (): void => onTarget?.({ party });
  const isSelected = target?.party === party && target.other === undefined;
  const isAlsoController =
    row === 'broker' && network.members.activeControllers.some((node) => node === party);
  const badgeWidth = 14 + condition.length * 6;
  return (
    <g
      class={`party party-${style}`}
      transform={`translate(${box.x} ${box.y})`}
      data-party={party}
      data-silent={isSilentWhen(condition)}
      aria-label={[partyName(party), words, condition].filter(Boolean).join(', ')}
      {...(onTarget
        ? { role: 'button', tabindex: 0, 'aria-pressed': isSelected, onClick: select }
        : { role: 'img' })}
      onKeyDown={(event) => {
        if (event.key !== 'Enter' && event.key !== ' ') return;
        event.preventDefault();
        select();
      }}
    >
      <rect
        class="party-ring"
        x={-width / 2 - 4}
        y={-height / 2 - 4}
        width={width + 8}
        height={height + 8}
        rx={row === 'client' ? 20 : 12}
      />
      <rect
        class="party-box"
        x={-width / 2}
        y={-height / 2}
        {...{ width, height }}
        rx={row === 'client' ? 16 : 8}
      />
      <text class="party-name" y={words ? -7 : 0}>
        {words === 'leader' && '★ '}
        {style === 'deposed' && '☆ '}
        {partyName(party)}
      </text>
      <text y="9">
        {words.length * 5.5 > width
          ? words.replace(' controller', '').replace('believes it leads', 'old leader')
          : words}
      </text>
      {isAlsoController && (
        <text class="network-note" x={-width / 2} y={height / 2 + 12}>
          active controller
        </text>
      )}
      {condition !== 'running' && (
        <g
          class={`fault fault-${['starting', 'slow disk'].includes(condition) ? 'slow' : 'cut'}`}
          transform={`translate(0 ${-height / 2 - 6})`}
        >
          <rect x={-badgeWidth / 2} y="-9" width={badgeWidth} height="18" rx="9" />
          <text>{condition}</text>
        </g>
      )}
    </g>
  );
}

function Envelope(props: Props & { readonly flight: PlacedFlight; readonly point: Point }) {
  const { flight, point, selectedMessage, onMessage } = props;
  const { message, state, count } = flight;
  const label = `${state === 'dropped' ? '✕ ' : ''}${message.label}${count > 1 ? ` +${count - 1}` : ''}`;
  const [width, height] = label === '' ? [10, 10] : [Math.max(20, 10 + label.length * 6.5), 18];
  return (
    <g
      class={`message message-${message.type}`}
      transform={`translate(${point.x} ${point.y})`}
      data-state={state}
      data-selected={message === selectedMessage}
      onPointerDown={() => onMessage?.(message)}
    >
      <title>{message.text}</title>
      <rect
        x={-width / 2}
        y={-height / 2}
        {...{ width, height }}
        rx={message.type === 'records' ? 3 : 9}
      />
      <text>{label}</text>
    </g>
  );
}
