/** A package in `dist/` whose code is one CommonJS file, with its libraries inside. */
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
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

/**
 * For lines of the generated declarations that fail in some projects, depending on which packages are
 * installed. A directive that expects the error would fail in the others.
 */
export const ignoreErrors = '// @ts-ignore\n';

export class BundledPackage {
  readonly #folder: string;

  /** Writes the files that every package has. `fields` adds to its package.json. */
  constructor(name: string, readme: string, fields: object) {
    this.#folder = packagePath(`dist/${name}`);
    this.write(
      'package.json',
      JSON.stringify({ name, ...commonFields(), ...fields }, undefined, 2),
    );
    this.write('README.md', readme);
    this.write('LICENSE', readFileSync(packagePath('LICENSE'), 'utf8'));
    // Lets the examples and the tutorial import the package by the name that applications use.
    const link = packagePath(`node_modules/${name}`);
    if (!lstatSync(link, { throwIfNoEntry: false }))
      symlinkSync(`../dist/${name}`, link, 'junction');
  }

  path(name: string): string {
    return join(this.#folder, name);
  }

  /** Also writes the licences of the bundled libraries. Returns the paths of the bundled files. */
  async bundle(entryPoint: string, name: string, plugins: Plugin[]): Promise<string[]> {
    const { metafile, outputFiles } = await build({
      ...commonJsOptions,
      absWorkingDir: packagePath('.'),
      entryPoints: [entryPoint],
      plugins,
      // An optional peer, for the credentials of a bucket.
      external: ['@aws-sdk/credential-provider-node'],
      metafile: true,
      write: false,
    });
    this.write(name, outputFiles.map(({ text }) => text).join(''));
    const inputs = Object.entries(metafile.inputs)
      .filter(([, { bytes }]) => bytes > 0)
      .map(([path]) => path);
    this.write('THIRD-PARTY-LICENSES', bundledLicences(inputs));
    return inputs;
  }

  /** Writes `index.d.ts`, and copies the type declarations that `module` imports, directly or not. */
  copyDeclarations(module: string): void {
    this.write('index.d.ts', `export * from './types/${module}.js';\n`);
    const paths = new Set([join(`${module}.d.ts`)]);
    for (const path of paths) {
      const text = readFileSync(packagePath(join('dist', path)), 'utf8');
      // The bundled libraries appear only in internal types, which can do without their declarations.
      this.write(
        join('types', path),
        text.replace(/^import .* from '(?!\.|node:)/gm, `${ignoreErrors}$&`),
      );
      for (const [, imported] of text.matchAll(/(?:from |import\()['"](\.[^'"]+)\.[jt]s['"]/g))
        paths.add(join(dirname(path), `${imported}.d.ts`));
    }
  }

  /** Leaves an unchanged file alone, because a running test may be loading it. */
  write(name: string, text: string): void {
    const path = this.path(name);
    if (existsSync(path) && readFileSync(path, 'utf8') === text) return;
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  }
}

function commonFields(): object {
  const { version, license, repository, engines, dependencies, optionalDependencies } =
    readManifest('.');
  // Only nodes on real disks use these two.
  const { koffi: _calls, 'aws-crt': _checksums, ...codecs } = optionalDependencies;
  return {
    version,
    license,
    repository,
    engines,
    type: 'commonjs',
    main: './index.js',
    types: './index.d.ts',
    exports: { '.': './index.js', './package.json': './package.json' },
    optionalDependencies: { '@node-rs/crc32': dependencies['@node-rs/crc32'], ...codecs },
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

export function readManifest(root: string): Manifest {
  return JSON.parse(readFileSync(packagePath(join(root, 'package.json')), 'utf8')) as Manifest;
}
