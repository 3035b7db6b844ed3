/** Saves, opens and links to scenarios, and tells the user when a run cannot go on. */
import { useRef } from 'preact/hooks';
import { formatCount } from '../../../console/web/core/format.ts';
import { formatElapsed } from '../../../console/web/lessons/player.tsx';
import { labLimits, type Scenario } from '../messages.ts';
import { parseScenario } from '../scenario.ts';
import type { SessionProps } from './controls.tsx';
import { encodeScenario, refusalAt } from './core/scenarios.ts';

export const linkPrefix = '#scenario=';

export interface Notice {
  readonly tone: 'good' | 'warn' | 'bad';
  readonly text: string;
  readonly link?: string;
}

function save(scenario: Scenario): void {
  const link = document.createElement('a');
  link.href = `data:application/json,${encodeURIComponent(JSON.stringify(scenario))}`;
  link.download = 'highwater-scenario.json';
  link.click();
}

async function readScenario(file: File): Promise<Scenario> {
  if (file.size > labLimits.characters)
    throw new Error(
      `cannot open the scenario: the file has ${formatCount(file.size)} bytes, and the limit is ${formatCount(labLimits.characters)}`,
    );
  return parseScenario(await file.text());
}

export function noticeOf(error: unknown): Notice {
  const text = error instanceof Error ? error.message : String(error);
  return { tone: 'bad', text: `${text.charAt(0).toUpperCase()}${text.slice(1)}.` };
}

interface Props extends SessionProps {
  readonly onNotice: (notice: Notice | undefined) => void;
}

export function SharingButtons(props: Props & { readonly onOpen: (scenario: Scenario) => void }) {
  const { session, onNotice, onOpen } = props;
  const picker = useRef<HTMLInputElement>(null);
  const copyLink = async (): Promise<void> => {
    const link = new URL(linkPrefix + encodeScenario(session.toScenario()), location.href).href;
    const text = location.protocol === 'file:' ? 'Others need this file at the same path.' : '';
    try {
      await navigator.clipboard.writeText(link);
      onNotice({ tone: 'good', text: `The link is copied. ${text}`, link });
    } catch {
      onNotice({ tone: 'good', text: `Copy this link. ${text}`, link });
    }
  };
  const open = (input: HTMLInputElement): void => {
    const file = input.files?.[0];
    if (file) readScenario(file).then(onOpen, (error: unknown) => onNotice(noticeOf(error)));
    input.value = '';
  };
  return (
    <>
      <button type="button" class="plain" onClick={() => void copyLink()}>
        Copy link
      </button>
      <button type="button" class="plain" onClick={() => save(session.toScenario())}>
        Save
      </button>
      <button type="button" class="plain" onClick={() => picker.current?.click()}>
        Open
      </button>
      <input type="file" hidden ref={picker} onChange={(event) => open(event.currentTarget)} />
    </>
  );
}

export function Notices({ session, notice, onNotice }: Props & { notice: Notice | undefined }) {
  const { run, catchUp, atMs } = session;
  const refusal = refusalAt(run.scenario, atMs);
  return (
    <div class="lab-notices" role="status">
      {run.failure !== undefined && (
        <p class="verdict verdict-bad" data-notice="failure">
          <span>
            <b>The lab has stopped: {run.failure}.</b> This is a bug in Highwater. Please save the
            scenario and attach it to a bug report. You can still rewind, or start a new run.
          </span>
          <button type="button" onClick={() => save(session.toScenario())}>
            Save the scenario
          </button>
        </p>
      )}
      {refusal && <p class="verdict verdict-warn">{refusal}</p>}
      {catchUp && (
        <p class="verdict verdict-good" data-notice="progress">
          <span>Running the scenario up to {formatElapsed(catchUp.untilMs)}…</span>
          <progress max={catchUp.untilMs} value={catchUp.run.liveMs} />
          <button type="button" onClick={() => session.cancel()}>
            Cancel
          </button>
        </p>
      )}
      {notice && (
        <p class={`verdict verdict-${notice.tone}`} data-notice={notice.tone}>
          <span>{notice.text}</span>
          {notice.link && (
            <input
              readOnly
              aria-label="Link to this run"
              value={notice.link}
              onFocus={(event) => event.currentTarget.select()}
            />
          )}
          <button type="button" onClick={() => onNotice(undefined)}>
            Close
          </button>
        </p>
      )}
    </div>
  );
}
