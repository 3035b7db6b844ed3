/**
 * Builds the package `highwater-client` in `dist/`, from a compiled tree. The same folder is the entry
 * point of `highwater`, so both packages ship one client.
 *
 * The code is one CommonJS file, so that `import`, `require` and Jest share its classes. It includes
 * grpc-js, whose many files would take most of the time to load, and whose `.proto` loader would bring
 * an install script. It is not minified, so stack traces keep their names.
 */
import { createHash } from 'node:crypto';
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { build, type Plugin } from 'esbuild';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { commonJsOptions } from './commonjs.ts';

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly license: string;
  readonly repository?: object;
  readonly engines: object;
  readonly dependencies: Readonly<Record<string, string>>;
  readonly optionalDependencies: Readonly<Record<string, string>>;
  readonly peerDependencies: Readonly<Record<string, string>>;
}

const readme = `# highwater-client

The TypeScript client for Highwater: producers, consumers, transactions, job queues, locks and administration.

\`\`\`ts
import { connect } from 'highwater-client';

const hw = await connect({ brokers: ['127.0.0.1:9092'] });
await hw.producer().send({ topic: 'orders', value: 'book' });
await hw.close();
\`\`\`

The \`highwater\` package has the guides in \`docs/client\`, the command line, and \`highwater/testing\`, which starts a
cluster inside your tests. Install it as a development dependency.
`;

/** grpc-js loads `.proto` files only for channelz and ORCA, which the client does not use. */
const omitProtoLoader: Plugin = {
  name: 'omit-proto-loader',
  setup: (bundler) =>
    bundler.onLoad({ filter: /@grpc[\\/]proto-loader/ }, () => ({ contents: '' })),
};

/** An application's bundler accepts a missing package only if it is required directly inside a `try`. */
const optionalTracing: Plugin = {
  name: 'optional-tracing',
  setup(bundler) {
    bundler.onResolve({ filter: /^@opentelemetry\/api$/ }, ({ path, namespace }) =>
      namespace === 'optional' ? { path, external: true } : { path, namespace: 'optional' },
    );
    bundler.onLoad({ filter: /./, namespace: 'optional' }, ({ path }) => ({
      contents: `try { module.exports = require('${path}'); } catch (error) { throw error; }`,
    }));
  },
};

/**
 * For lines of the generated declarations that fail in some projects, depending on which packages are
 * installed. A directive that expects the error would fail in the others.
 */
const ignoreErrors = '// @ts-ignore\n';
const folder = packagePath('dist/highwater-client');

export async function buildClientPackage(): Promise<void> {
  write('package.json', JSON.stringify(clientManifest(), undefined, 2));
  write('THIRD-PARTY-LICENSES', bundledLicences(await bundleCode()));
  writeEntryPoints();
  copyDeclarations();
  write('README.md', readme);
  write('LICENSE', readFileSync(packagePath('LICENSE'), 'utf8'));
  // Lets the examples and the tutorial import the client by the name that applications use.
  const link = packagePath('node_modules/highwater-client');
  if (!lstatSync(link, { throwIfNoEntry: false }))
    symlinkSync('../dist/highwater-client', link, 'junction');
}

/** Returns the paths of the bundled files. */
async function bundleCode(): Promise<string[]> {
  const { metafile } = await build({
    ...commonJsOptions,
    absWorkingDir: packagePath('.'),
    entryPoints: ['client/index.ts'],
    outfile: join(folder, 'client.js'),
    plugins: [omitProtoLoader, optionalTracing],
    metafile: true,
  });
  return Object.entries(metafile.inputs)
    .filter(([, { bytes }]) => bytes > 0)
    .map(([path]) => path);
}

function writeEntryPoints(): void {
  const bundle = join(folder, 'client.js');
  const names = Object.keys(createRequire(import.meta.url)(bundle) as object);
  const digest = createHash('sha256').update(readFileSync(bundle)).digest('hex').slice(0, 16);
  // Node would scan the whole bundle for its exports, if a module imported or re-exported it directly.
  write(
    'index.js',
    `// A process loads identical copies of the client only once, whichever packages they are in.
const client = (globalThis[Symbol.for('highwater-client.${digest}')] ??= require('./client.js'));
${names.map((name) => `exports.${name} = client.${name};\n`).join('')}`,
  );
  write('index.d.ts', `export * from './types/client/index.js';\n`);
  // The types of `highwater`. TypeScript tells two copies of a class apart, so take those of the client's
  // package if it is installed. A missing module exports nothing, and the first export of a name wins.
  write(
    '../index.d.cts',
    ['highwater-client', './highwater-client/index.js']
      .map((source) => `${ignoreErrors}export * from '${source}';\n`)
      .join(''),
  );
}

/** Copies the type declarations that the entry point imports, directly or not. */
function copyDeclarations(): void {
  const paths = new Set([join('client', 'index.d.ts')]);
  for (const path of paths) {
    const text = readFileSync(packagePath(join('dist', path)), 'utf8');
    // The bundled libraries appear only in internal types, which can do without their declarations.
    write(
      join('types', path),
      text.replace(/^import .* from '(?!\.|node:)/gm, `${ignoreErrors}$&`),
    );
    for (const [, imported] of text.matchAll(/(?:from |import\()['"](\.[^'"]+)\.[jt]s['"]/g))
      paths.add(join(dirname(path), `${imported}.d.ts`));
  }
}

function clientManifest(): object {
  const { version, license, repository, engines, ...needs } = readManifest('.');
  const { dependencies, optionalDependencies, peerDependencies } = needs;
  // Only nodes use these two.
  const { koffi: _calls, 'aws-crt': _checksums, ...codecs } = optionalDependencies;
  const peer = '@opentelemetry/api';
  return {
    name: 'highwater-client',
    version,
    description: 'The TypeScript client for the Highwater log broker.',
    license,
    repository,
    engines,
    type: 'commonjs',
    main: './index.js',
    types: './index.d.ts',
    exports: { '.': './index.js', './package.json': './package.json' },
    optionalDependencies: {
      '@node-rs/crc32': dependencies['@node-rs/crc32'],
      ...codecs,
    },
    peerDependencies: { [peer]: peerDependencies[peer] },
    peerDependenciesMeta: { [peer]: { optional: true } },
  };
}

function bundledLicences(inputs: readonly string[]): string {
  const roots = inputs.flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? []);
  const texts = Array.from(new Set(roots), (root) => {
    const { name, version } = readManifest(root);
    const file = readdirSync(packagePath(root)).find((each) => /^licen[cs]e/i.test(each));
    if (file === undefined) throw new Error(`cannot bundle ${name}, which has no licence file`);
    return `# ${name} ${version}\n\n${readFileSync(packagePath(join(root, file)), 'utf8')}`;
  });
  return texts.join('\n');
}

function readManifest(root: string): Manifest {
  return JSON.parse(readFileSync(packagePath(join(root, 'package.json')), 'utf8')) as Manifest;
}

/** Leaves an unchanged file alone, because a running test may be loading it. */
function write(name: string, text: string): void {
  const path = join(folder, name);
  if (existsSync(path) && readFileSync(path, 'utf8') === text) return;
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}
