/**
 * Reads the lab's scenarios, which come from files and links that anyone may have written. The result is
 * built anew from the values that were checked, so nothing else reaches the page or the cluster.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Party } from '../../console/lesson-messages.ts';
import { type NetworkPreset, networkPresets } from '../../testing/network.ts';
import {
  type Action,
  consistencies,
  type LabSettings,
  type Links,
  labLimits,
  type Scenario,
  type TimedAction,
} from './messages.ts';

const defaultReads = { readFrom: 'leader', consistency: 'session' } as const;

export function defaultScenario(version: string): Scenario {
  const settings: LabSettings = {
    acks: 'all',
    minIsr: 2,
    flush: 'ack',
    maxLagMs: 1_000,
    network: 'zones',
    ...defaultReads,
  };
  return { version, seed: 1, brokers: 3, replicas: 3, settings, actions: [] };
}

/** The IDs of the brokers and of the controllers. */
export function nodesOf({ brokers }: Pick<Scenario, 'brokers'>): {
  readonly brokers: readonly number[];
  readonly controllers: readonly number[];
} {
  const ids = Array.from({ length: brokers + 3 }, (_, index) => index + 1);
  return { brokers: ids.slice(0, brokers), controllers: ids.slice(brokers) };
}

/** Throws INVALID_REQUEST, with the place and the value of the first mistake. */
export function parseScenario(text: string): Scenario {
  if (text.length > labLimits.characters)
    throw invalid(`it has ${text.length} characters, and the limit is ${labLimits.characters}`);
  const root = new Field('the scenario', parseJson(text));
  const brokers = root.get('brokers').integer(labLimits.minBrokers, labLimits.maxBrokers);
  const replicas = root.get('replicas').integer(1, brokers);
  const reader = new ScenarioReader(brokers, replicas);
  let lastMs = 0;
  const timed = (field: Field): TimedAction => {
    lastMs = field.get('atMs').number(lastMs, labLimits.durationMs);
    return { ...reader.action(field), atMs: lastMs };
  };
  return {
    version: root.get('version').version(),
    seed: root.get('seed').integer(0, 2 ** 32 - 1),
    brokers,
    replicas,
    settings: { ...defaultReads, ...reader.settings(root.get('settings'), 'all') } as LabSettings,
    actions: root.get('actions').list(0, labLimits.actions).map(timed),
    ...(root.get('endMs').isPresent && {
      endMs: root.get('endMs').number(0, labLimits.durationMs),
    }),
  };
}

const actionKinds = [
  'send',
  'read',
  'stream',
  'crash',
  'cut-power',
  'freeze',
  'resume',
  'restart',
  'wipe',
  'slow-disk',
  'cut',
  'heal',
  'delay',
  'heal-all',
  'configure',
  'force-election',
] as const satisfies readonly Action['kind'][];

/** Reads the parts whose limits depend on the size of the cluster. */
class ScenarioReader {
  readonly #nodes: readonly number[];
  readonly #replicas: number;

  constructor(brokerCount: number, replicas: number) {
    const { brokers, controllers } = nodesOf({ brokers: brokerCount });
    this.#nodes = [...brokers, ...controllers];
    this.#replicas = replicas;
  }

  settings(settings: Field, required: 'all' | 'any'): Partial<LabSettings> {
    const readers: { [Name in keyof LabSettings]: (field: Field) => LabSettings[Name] } = {
      acks: (field) => field.oneOf(['leader', 'semi-sync', 'all']),
      minIsr: (field) => field.integer(1, this.#replicas),
      flush: (field) => field.oneOf(['ack', 'os']),
      maxLagMs: (field) => field.integer(labLimits.minLagMs, labLimits.waitMs),
      network: (field) => field.oneOf(Object.keys(networkPresets) as NetworkPreset[]),
      readFrom: (field) => field.oneOf(['leader', ...this.#nodes.slice(0, this.#replicas)]),
      consistency: (field) => field.oneOf(consistencies),
    };
    // Scenarios of 0.2.0 have no settings for reads.
    const isRequired = (name: string) => required === 'all' && !(name in defaultReads);
    return Object.fromEntries(
      Object.entries(readers)
        .filter(([name]) => isRequired(name) || settings.get(name).isPresent)
        .map(([name, read]) => [name, read(settings.get(name))]),
    );
  }

  action(field: Field): Action {
    const kind = field.get('kind').oneOf(actionKinds);
    const node = () => field.get('node').oneOf(this.#nodes);
    const wait = (name: string) => field.get(name).number(0, labLimits.waitMs);
    switch (kind) {
      case 'send':
      case 'read':
      case 'heal-all':
      case 'force-election':
        return { kind };
      case 'stream':
        return { kind, perSecond: field.get('perSecond').integer(0, labLimits.recordsPerSecond) };
      case 'slow-disk':
        return { kind, node: node(), flushMs: wait('flushMs') };
      case 'cut':
      case 'heal':
        return { kind, ...this.#links(field) };
      case 'delay':
        return { kind, ...this.#links(field), delayMs: wait('delayMs') };
      case 'configure':
        return { kind, settings: this.settings(field.get('settings'), 'any') };
      case 'crash':
      case 'cut-power':
      case 'freeze':
      case 'resume':
      case 'restart':
      case 'wipe':
        return { kind, node: node() };
    }
  }

  #links(field: Field): Links {
    const parties: Party[] = [...this.#nodes, 'producer', 'consumer'];
    const from = field.get('from').oneOf(parties);
    const others = parties.filter((party) => party !== from);
    const to = field.get('to').list(1, others.length);
    const isOneWay = field.get('isOneWay');
    return {
      from,
      to: to.map((party) => party.oneOf(others)),
      ...(isOneWay.isPresent && { isOneWay: isOneWay.oneOf([true, false]) }),
    };
  }
}

/** A value of unknown type, and its place in the scenario. */
class Field {
  readonly #path: string;
  readonly #value: unknown;

  constructor(path: string, value: unknown) {
    this.#path = path;
    this.#value = value;
  }

  get isPresent(): boolean {
    return this.#value !== undefined;
  }

  get(name: string): Field {
    const value = this.#value;
    if (typeof value !== 'object' || value === null || Array.isArray(value))
      throw this.#expected('an object');
    const path = this.#path === 'the scenario' ? name : `${this.#path}.${name}`;
    return new Field(path, Object.hasOwn(value, name) ? Reflect.get(value, name) : undefined);
  }

  list(min: number, max: number): Field[] {
    const value = this.#value;
    if (!Array.isArray(value) || value.length < min || value.length > max)
      throw this.#expected(`a list of ${min} to ${max} items`);
    return value.map((item, index) => new Field(`${this.#path}[${index}]`, item));
  }

  number(min: number, max: number): number {
    const value = this.#value;
    if (typeof value === 'number' && value >= min && value <= max) return value;
    throw this.#expected(`a number from ${min} to ${max}`);
  }

  integer(min: number, max: number): number {
    if (Number.isInteger(this.#value)) return this.number(min, max);
    throw this.#expected(`a whole number from ${min} to ${max}`);
  }

  oneOf<const Choice>(choices: readonly Choice[]): Choice {
    const choice = choices.find((each) => each === this.#value);
    if (choice === undefined) throw this.#expected(`one of ${choices.join(', ')}`);
    return choice;
  }

  version(): string {
    if (typeof this.#value === 'string' && /^[\w.+-]{1,40}$/.test(this.#value)) return this.#value;
    throw this.#expected('a version such as 0.2.0');
  }

  #expected(expected: string): HighwaterError {
    return invalid(`${this.#path} is ${describe(this.#value)}; expected ${expected}`);
  }
}

/** Does not look inside a list or an object, which may be nested too deeply for that. */
function describe(value: unknown): string {
  if (value === undefined) return 'missing';
  if (Array.isArray(value)) return `a list of ${value.length} items`;
  if (typeof value === 'object' && value !== null) return 'an object';
  return JSON.stringify(value).slice(0, 50);
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw invalid('it is not valid JSON, and may have been cut short; ask for a new copy');
  }
}

function invalid(problem: string): HighwaterError {
  return new HighwaterError('INVALID_REQUEST', `cannot open the scenario: ${problem}`);
}
