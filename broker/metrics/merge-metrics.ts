/**
 * Merges the rendered metrics of several nodes, and adds a `node` label to every sample. The
 * Prometheus format requires all samples of a metric to follow its one header.
 */
export function mergeMetrics(textByNode: ReadonlyMap<number, string>): string {
  const metrics = new Map<string, { header: Set<string>; samples: string[] }>();
  for (const [node, text] of textByNode) {
    let name: string | undefined;
    for (const line of text.split('\n').filter(Boolean)) {
      // A histogram's samples have suffixes, so a sample's own name counts only without a header.
      const headerName = /^# \w+ (\w+)/.exec(line)?.[1];
      name = headerName ?? name ?? line.slice(0, line.search(/[ {]/));
      const metric = metrics.getOrInsertComputed(name, () => ({
        header: new Set<string>(),
        samples: [],
      }));
      if (headerName === undefined) metric.samples.push(withNodeLabel(line, node));
      else metric.header.add(line);
    }
  }
  const lines = [...metrics.values()].flatMap(({ header, samples }) => [...header, ...samples]);
  return `${lines.join('\n')}\n`;
}

function withNodeLabel(sample: string, node: number): string {
  return sample.replace(/[ {]/, (next) => `{node="${node}"${next === '{' ? ',' : '} '}`);
}
