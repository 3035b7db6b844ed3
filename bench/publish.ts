/**
 * `node bench/publish.ts <result.json>…`: writes the charts, tables and headline of saved results
 * into the documentation, between `<!-- name -->` and `<!-- /name -->`.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { readResult } from '../tools/bench/compare-command.ts';
import type { BenchResult } from '../tools/bench/result.ts';
import { concludeTradeOff, tradeOffLegend, tradeOffPanels } from '../tools/bench/trade-off.ts';
import { type Chart, chartImage } from '../tools/lib/report/chart.ts';
import { presentClients } from './clients/presentation.ts';
import { presentComparison } from './compare/presentation.ts';
import { markdownTable, type Presentation } from './harness/presentation.ts';
import { presentTimeline } from './sustained/timeline.ts';

const page = 'docs/performance.md';
const presenters: Readonly<Record<string, (result: BenchResult) => Presentation>> = {
  compare: presentComparison,
  sustained: presentTimeline,
};

async function publish(path: string): Promise<void> {
  const result = readResult(path);
  const { name, valid, errors, conditions } = result;
  if (!valid) throw new Error(`${path} is not valid: ${errors.join('; ')}`);
  if ('Skipped' in conditions) throw new Error(`${path} has skipped ${conditions['Skipped']}`);
  const { cores, cpu, memoryGB, checksums, fdatasyncMs } = result.machine;
  const machine = `The machine has ${cores} cores (${cpu}) and ${memoryGB} GB of memory, and a flush takes ${fdatasyncMs} ms.`;
  const draw = (image: string, charts: readonly Chart[], legend: readonly string[] = []) =>
    writeFile(
      `docs/images/${image}.svg`,
      chartImage(charts, [...legend, `One machine: ${cores} cores, ${memoryGB} GB, ${cpu}`]),
    );
  if (name === 'trade-off') {
    await draw('acks-levels', tradeOffPanels(result), tradeOffLegend(result));
    const advice = concludeTradeOff(result).slice(0, 2);
    return replaceSection('README.md', name, advice.map((sentence) => `- ${sentence}`).join('\n'));
  }
  if (name === 'clients') {
    if (conditions['rounds'] === '1') throw new Error(`${path} has one round; run without --quick`);
    return replaceSection(
      'docs/client/comparison.md',
      name,
      `${presentClients(result)}\n${machine}`,
    );
  }
  const presentation = presenters[name]?.(result);
  if (presentation === undefined)
    throw new Error(`no page shows results of "${name}", as in ${path}`);
  const { charts, table, summary, headline, highlights = [] } = presentation;
  await draw(name, charts);
  await replaceSection(page, name, table ? `${markdownTable(table)}\n\n${summary}` : summary);
  if (headline === undefined) return;
  for (const file of ['README.md', page])
    await replaceSection(
      file,
      'headline',
      `With three nodes and the client sharing ${cores} cores, ${headline}`,
    );
  await replaceSection('README.md', name, markdownTable(highlights));
  await replaceSection(
    page,
    'machine',
    `${machine}\nHighwater's checksums were by \`${checksums}\`.`,
  );
}

async function replaceSection(file: string, name: string, content: string): Promise<void> {
  const [open, close] = [`<!-- ${name} -->`, `<!-- /${name} -->`];
  const text = await readFile(file, 'utf8');
  const [start, end] = [text.indexOf(open), text.indexOf(close)];
  if (start < 0 || end < start) throw new Error(`${file} must contain ${open} and then ${close}`);
  await writeFile(file, `${text.slice(0, start)}${open}\n${content}\n${text.slice(end)}`);
}

const paths = process.argv.slice(2);
if (paths.length === 0) throw new Error('usage: node bench/publish.ts <result.json>...');
for (const path of paths) await publish(path);
