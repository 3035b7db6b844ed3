/**
 * Draws one moment of a partition: each replica's log coloured by leader epoch, what the producer
 * has been told, and the election if there is one. The lab, the lessons and the console all use it.
 */

import { formatCount, plural } from '../core/format.ts';
import { lostRanges, withoutLost } from '../core/lost-records.ts';
import { type OffsetScale, scalePosition, spanStyle } from '../core/offset-scale.ts';
import { type ReplicaRole, replicaRole, roleLabels } from '../core/partition-health.ts';
import {
  type Detail,
  epochRanges,
  type PartitionScene,
  type ReplicaScene,
  type ShownCandidate,
  type ShownLog,
} from '../core/replay.ts';
import { type Column, DataTable } from './data-table.tsx';
import { type Parent, Pill } from './layout.tsx';

interface Props {
  readonly scene: PartitionScene;
  readonly scale: OffsetScale;
}

const epochColors = 4;
/** With up to this many offsets on the scale, the records are drawn one by one. */
const maxCells = 40;
const maxNamedCells = 20;

/** `isCompact` is set if other partitions are drawn too. */
export function PartitionPicture({
  scene,
  scale,
  isCompact,
}: Props & { readonly isCompact: boolean }) {
  const { name, caption, state, election } = scene;
  const { leader, leaderEpoch, isr, minInsyncReplicas } = state;
  const isBelowMinimum = isr.length < minInsyncReplicas;
  const isrTone = isBelowMinimum ? 'bad' : isr.length < state.replicas.length ? 'warn' : 'good';
  return (
    <section class="picture" aria-label={name} data-partition={name}>
      <div class="card-head">
        <h3>{name}</h3>
        <span class="muted">{caption || `replica list: ${state.replicas.join(', ')}`}</span>
        <div class="actions">
          {shows(scene, 'followers') && (
            <Pill tone={leader === null ? 'bad' : 'good'}>
              {leader === null ? 'no leader' : `leader ${leader}`}
              {shows(scene, 'epochs') && ` · epoch ${leaderEpoch}`}
            </Pill>
          )}
          {shows(scene, 'isr') && (
            <Pill tone={isrTone}>
              ISR: {formatIsr(isr)}
              {isBelowMinimum &&
                ` · ${plural(isr.length, 'replica')}, minimum ${minInsyncReplicas}`}
            </Pill>
          )}
        </div>
      </div>
      {scene.replicas.map((replica) => (
        <ReplicaRow key={replica.node} scene={scene} scale={scale} replica={replica} />
      ))}
      {scene.acknowledged && <ProducerRow scene={scene} scale={scale} />}
      {[...new Set(scene.lost.map((record) => record.leaderEpoch))].map((epoch) => (
        <LostRow key={epoch} scene={scene} scale={scale} epoch={epoch} />
      ))}
      <OffsetAxis scale={scale} />
      {election && (
        <ElectionCard election={election} leaderEpoch={leaderEpoch} isCompact={isCompact} />
      )}
    </section>
  );
}

function shows({ hidden }: PartitionScene, detail: Detail): boolean {
  return hidden?.has(detail) !== true;
}

/** A replica's role, in the words that the picture has introduced. */
export function roleLabel(scene: PartitionScene, role: ReplicaRole): string {
  if (!shows(scene, 'followers')) return 'broker';
  return shows(scene, 'isr') || role === 'leader' ? roleLabels[role] : 'follower';
}

function formatIsr(isr: readonly number[]): string {
  if (isr.length === 0) return 'empty';
  return `${isr.length === 1 ? 'node' : 'nodes'} ${isr.toSorted((a, b) => a - b).join(', ')}`;
}

export function isSilentWhen(condition: ReplicaScene['condition']): boolean {
  return ['killed', 'powered off', 'stopped', 'frozen', 'starting', 'not reporting'].includes(
    condition,
  );
}

/** A replica's role as the controllers see it, and whether it wrongly believes that it leads. */
export function standingOf({ state }: PartitionScene, { node, condition, log }: ReplicaScene) {
  const role = replicaRole({ row: state }, node);
  const isSilent = isSilentWhen(condition);
  const isDeposed = !isSilent && role !== 'leader' && typeof log?.leadingEpoch === 'number';
  return { role, isSilent, isDeposed };
}

function ReplicaRow({ scene, scale, replica }: Props & { readonly replica: ReplicaScene }) {
  const { node, condition, log, truncation } = replica;
  const { role, isSilent, isDeposed } = standingOf(scene, replica);
  return (
    <div class="log-row" data-replica={node} data-end={log?.logEnd}>
      <div class="log-name">
        <span>
          <b>
            {role === 'leader' && shows(scene, 'followers') && '★ '}Node {node}
          </b>{' '}
          {condition !== 'running' && (
            <Pill tone={condition === 'starting' ? 'warn' : 'bad'}>{condition}</Pill>
          )}
        </span>
        <span class={isDeposed ? 'bad' : 'muted'}>
          {isDeposed ? 'still believes it leads' : roleLabel(scene, role)}
        </span>
      </div>
      <LogLane {...{ scene, scale, replica }} />
      <div class="log-offsets">
        {log && (
          <span>
            {isSilent ? 'last seen at' : 'ends at'} <b>{formatCount(log.logEnd)}</b>
          </span>
        )}
        {truncation ? (
          <span class="bad">truncated at {formatCount(truncation.from)}</span>
        ) : (
          log &&
          shows(scene, 'followers') && (
            <span>
              watermark <b>{formatCount(log.watermark)}</b>
            </span>
          )
        )}
      </div>
    </div>
  );
}

export function LogLane({ scene, scale, replica }: Props & { readonly replica: ReplicaScene }) {
  const { log, truncation } = replica;
  const { role, isSilent } = standingOf(scene, replica);
  const span = (from: number, to: number) => spanOf(scale, from, to);
  const isNamed = scene.recordName !== undefined && scale.to - scale.from <= maxNamedCells;
  // The records that have since taken the truncated offsets must not look truncated.
  const gapFrom = Math.max(truncation?.from ?? 0, log?.logEnd ?? 0);
  return (
    <Lane scale={scale} kind={`lane-${role}${isSilent ? ' lane-silent' : ''}`}>
      {log && (
        <>
          {log.epochs.length === 0 && (
            <i class="epoch-1" style={span(log.logStart ?? 0, log.logEnd)} />
          )}
          {epochRanges(log).map(({ epoch, from, to }) => (
            <i
              key={epoch}
              class={`epoch epoch-${epoch % epochColors}`}
              data-epoch={epoch}
              style={span(from, to)}
            >
              {!isNamed && <span>epoch {epoch}</span>}
            </i>
          ))}
          <i class="bar-uncommitted" style={span(log.watermark, log.logEnd)} />
          <i class="bar-unstored" style={span(log.storedEnd, log.logEnd)} />
          {shows(scene, 'followers') && (
            <i class="bar-watermark" style={{ left: span(log.watermark, 0).left }} />
          )}
          {isNamed && <RecordNames scene={scene} scale={scale} log={log} />}
        </>
      )}
      {truncation && gapFrom < truncation.to && (
        <i class="bar-truncated" style={span(gapFrom, truncation.to)} />
      )}
    </Lane>
  );
}

function RecordNames({ scene, scale, log }: Props & { readonly log: ShownLog }) {
  return epochRanges(log).flatMap(({ epoch, from, to }) => {
    const first = Math.max(from, Math.ceil(scale.from));
    return Array.from({ length: to - first }, (_, index) => first + index).map((offset) => (
      <i
        key={offset}
        class="record-name"
        data-long={(scene.recordName?.(epoch, offset)?.length ?? 0) > 1}
        data-committed={offset < log.watermark}
        style={spanOf(scale, offset, offset + 1)}
      >
        {scene.recordName?.(epoch, offset)}
      </i>
    ));
  });
}

function ProducerRow({ scene: { acknowledged, lost }, scale }: Props) {
  return (
    <div class="log-row log-producer">
      <div class="log-name">
        <b>Producer</b>
      </div>
      <Lane scale={scale} kind="">
        {withoutLost(acknowledged?.ranges ?? [], lost).map(([from, to], index) => (
          <i key={index} class="bar-acknowledged" style={spanOf(scale, from, to)} />
        ))}
      </Lane>
      <div class="log-offsets">
        <span>
          <b>{formatCount(acknowledged?.count ?? 0)}</b> acked
        </span>
      </div>
    </div>
  );
}

/** The lost records of one epoch get their own row, because a later epoch reuses their offsets. */
function LostRow({ scene, scale, epoch }: Props & { readonly epoch: number | null }) {
  const lost = scene.lost.filter(({ leaderEpoch }) => leaderEpoch === epoch);
  return (
    <div class="log-row log-producer">
      <div class="log-name bad">
        {epoch === null ? 'Sent at acks=none' : `Acked in epoch ${epoch}`}
      </div>
      <Lane scale={scale} kind="">
        {lostRanges(lost).map(
          ({ offset, count }) =>
            offset !== null && (
              <i
                key={offset}
                class="bar-lost"
                data-lost={offset}
                style={spanOf(scale, offset, offset + count)}
              />
            ),
        )}
        {scene.recordName &&
          scale.to - scale.from <= maxNamedCells &&
          lost.map(
            ({ offset, value }) =>
              offset !== null && (
                <i
                  key={value}
                  class="record-name"
                  data-committed
                  style={spanOf(scale, offset, offset + 1)}
                >
                  {value}
                </i>
              ),
          )}
      </Lane>
      <div class="log-offsets">
        <b class="bad">{formatCount(lost.length)} lost</b>
      </div>
    </div>
  );
}

function Lane({
  scale,
  kind,
  children,
}: Parent & { readonly scale: OffsetScale; readonly kind: string }) {
  const width = scale.to - scale.from;
  return (
    <div class={`lane ${kind}`} aria-hidden="true">
      {children}
      {width <= maxCells && (
        <div class="lane-cells" style={{ backgroundSize: `${100 / width}% 100%` }} />
      )}
    </div>
  );
}

/** Labels single records at their centre, and otherwise five evenly spaced offsets. */
function OffsetAxis({ scale }: Pick<Props, 'scale'>) {
  const width = scale.to - scale.from;
  const step = width <= 12 ? 1 : Math.ceil(width / 5);
  const offsets = Array.from(
    { length: Math.ceil(width / step) },
    (_, index) => scale.from + index * step,
  );
  return (
    <div class="log-row log-axis" aria-hidden="true">
      <span>offset</span>
      <div data-centred={step === 1}>
        {offsets.map((offset, index) => (
          <span key={index} style={spanOf(scale, offset, offset + step)}>
            {formatCount(offset)}
          </span>
        ))}
      </div>
    </div>
  );
}

function ElectionCard({
  election: { candidates, result },
  leaderEpoch,
  isCompact,
}: {
  readonly isCompact: boolean;
  readonly election: NonNullable<PartitionScene['election']>;
  readonly leaderEpoch: number;
}) {
  const sorted = candidates.toSorted((a, b) => a.node - b.node);
  const columns: Column<ShownCandidate>[] = [
    { title: 'Candidate', cell: ({ node }) => `Node ${node}` },
    { title: 'Verified epoch', cell: ({ verifiedEpoch }) => verifiedEpoch },
    { title: 'Log ends at', cell: ({ storedEnd }) => formatCount(storedEnd) },
    {
      title: 'Result',
      cell: ({ node, isSuspect, isLate }) =>
        node === result?.leader ? (
          <Pill tone="good">★ elected</Pill>
        ) : isLate ? (
          <Pill tone="warn">late, not counted</Pill>
        ) : isSuspect ? (
          'may have lost data'
        ) : (
          '–'
        ),
    },
  ];
  return (
    <div class="election">
      <p>
        <b>Election for epoch {leaderEpoch}.</b>{' '}
        {result
          ? `Node ${result.leader} wins. ${result.explanation}`
          : `The controller is waiting, with ${plural(candidates.length, 'report')} sent so far.`}
      </p>
      {isCompact && (
        <p class="muted">
          {sorted
            .map(
              ({ node, verifiedEpoch, storedEnd, isLate }) =>
                `Node ${node} reported epoch ${verifiedEpoch} and offset ${formatCount(storedEnd)}${isLate ? ', too late to count' : ''}.`,
            )
            .join(' ')}
        </p>
      )}
      {!isCompact && sorted.length > 0 && (
        <DataTable columns={columns} rows={sorted} rowKey={({ node }) => node} empty="" />
      )}
    </div>
  );
}

const recordedKeys = [
  ['bar-truncated', 'truncated'],
  ['bar-acknowledged', 'acknowledged'],
  ['bar-lost', 'acknowledged, but lost'],
];

/** Without `scenes`, it has only the keys that apply to a running cluster. */
export function PictureLegend({
  scenes,
  children,
}: Parent & { readonly scenes?: readonly PartitionScene[] }) {
  const logs = (scenes ?? []).flatMap(({ replicas }) => replicas.flatMap(({ log }) => log ?? []));
  const epochs = [...new Set(logs.flatMap(epochRanges).map(({ epoch }) => epoch))]
    .sort((a, b) => a - b)
    .slice(-epochColors);
  const isShown = (detail: Detail) => scenes?.every((scene) => shows(scene, detail)) !== false;
  if (!isShown('followers')) return null;
  const keys = [
    ...(isShown('epochs') ? epochs : []).map((epoch) => [
      `epoch-${epoch % epochColors}`,
      `written in epoch ${epoch}`,
    ]),
    ...(scenes ? [] : [['epoch-1', 'committed']]),
    ['key-uncommitted', 'above its watermark'],
    ['key-unstored', 'in memory only'],
    ['key-line', 'high watermark'],
    ...(scenes && isShown('epochs') ? recordedKeys : []),
  ];
  return (
    <p class="legend">
      {keys.map(([kind, label]) => (
        <span key={label} class="key">
          <i class={kind} />
          {label}
        </span>
      ))}
      {children}
    </p>
  );
}

function spanOf(scale: OffsetScale, from: number, to: number) {
  return spanStyle(scalePosition(scale, from), scalePosition(scale, to));
}
