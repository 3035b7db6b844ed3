/** Edits the lab's scenarios, and turns them into links and back. */
import type { Party } from '../../../../console/lesson-messages.ts';
import type { Distance } from '../../../../console/web/core/network-layout.ts';
import { Network } from '../../../../testing/network.ts';
import { type LabSettings, labLimits, type Scenario } from '../../messages.ts';
import { nodesOf, parseScenario } from '../../scenario.ts';

/** The scenario without what happens after this time. */
export function cutAt(scenario: Scenario, atMs: number): Scenario {
  return { ...scenario, actions: scenario.actions.filter((action) => action.atMs <= atMs) };
}

/** The values that the page's controls have at this time. */
export function controlsAt(scenario: Scenario, atMs: number) {
  let settings: LabSettings = scenario.settings;
  let perSecond = 0;
  const flushMs = new Map<number, number>();
  for (const action of cutAt(scenario, atMs).actions) {
    if (action.kind === 'configure') settings = { ...settings, ...action.settings };
    else if (action.kind === 'stream') perSecond = action.perSecond;
    else if (action.kind === 'slow-disk') flushMs.set(action.node, action.flushMs);
  }
  return { settings, perSecond, flushMs };
}

/** How long messages take in the network that is chosen at this time. */
export function distances(scenario: Scenario, atMs: number): Distance {
  const { controllers } = nodesOf(scenario);
  const network = new Network(
    controlsAt(scenario, atMs).settings.network,
    Math.max(...controllers),
  );
  const hostOf = (party: Party) => (typeof party === 'number' ? party : 'client');
  return (from, to) =>
    hostOf(from) === hostOf(to) ? 0 : network.route(hostOf(from), hostOf(to)).state.delayMs;
}

/** Why no action can be added at this time, and what to do instead. */
export function refusalAt(scenario: Scenario, atMs: number): string | undefined {
  const wayOn = 'Rewind to act differently from an earlier moment, or start a new run.';
  if (atMs >= labLimits.durationMs)
    return `This run has reached its limit of ${labLimits.durationMs / 60_000} simulated minutes. ${wayOn}`;
  if ((scenario.actions[labLimits.actions - 1]?.atMs ?? Infinity) <= atMs)
    return `This run has reached its limit of ${labLimits.actions} actions. ${wayOn}`;
  return undefined;
}

/** A scenario holds only ASCII, which `btoa` requires. */
export function encodeScenario(scenario: Scenario): string {
  return btoa(JSON.stringify(scenario))
    .replaceAll('+', '-')
    .replaceAll('/', '_')
    .replaceAll('=', '');
}

/** Throws an error that says what is wrong with the link. */
export function decodeScenario(encoded: string): Scenario {
  if (!/^[\w-]*$/.test(encoded) || encoded.length % 4 === 1)
    throw new Error('cannot open the scenario: its link is damaged; ask for a new copy');
  return parseScenario(atob(encoded.replaceAll('-', '+').replaceAll('_', '/')));
}
