/**
 * `npm run docs` builds the manual as a website in site/dist/, and serves it on this machine. `-- --build` only builds,
 * `-- --port N` chooses the port, and `-- --base /PATH/` is for a site below the root of its host.
 *
 * The Markdown files are the only source. They are copied to site/pages/, because a page imports Vue from the
 * node_modules above it.
 */
import { cpSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { Application } from 'typedoc';
import { preview } from 'vite';
import { build } from 'vitepress';

const site = fileURLToPath(new URL('.', import.meta.url));
const root = join(site, '..');
const pages = join(site, 'pages');

function copyPages() {
  rmSync(pages, { recursive: true, force: true });
  for (const name of ['docs', ...readdirSync(root).filter((file) => file.endsWith('.md'))])
    cpSync(join(root, name), join(pages, name), { recursive: true });
  cpSync(join(root, 'deploy'), join(pages, 'public/deploy'), { recursive: true });
}

async function generateApiReference(base) {
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const modules = Object.entries(exports).filter(([, { types }]) => types);
  const typedoc = await Application.bootstrap({
    name: 'Distributed API',
    entryPoints: modules.map(([, { types }]) => join(root, types.default).replaceAll(sep, '/')),
    tsconfig: join(site, 'tsconfig.api.json'),
    navigationLinks: { Manual: base },
    navigation: { includeFolders: false },
    readme: 'none',
    disableSources: true,
    excludeExternals: true,
    excludeProtected: true,
  });
  const project = await typedoc.convert();
  if (!project) throw new Error('the API reference could not be generated; the lines above say why');
  for (const module of project.children) {
    const [path] = modules.find(([, { types }]) => types.default === `./dist/${module.name}.d.ts`);
    module.name = `distributed${path.slice(1)}`;
  }
  await typedoc.generateDocs(project, join(pages, 'public/api'));
}

try {
  const options = { build: { type: 'boolean' }, port: { type: 'string' }, base: { type: 'string' } };
  const { build: onlyBuilds, port = 4173, base = '/' } = parseArgs({ options }).values;
  copyPages();
  await generateApiReference(base);
  // VitePress takes a link with an unknown extension for a page.
  process.env.VITE_EXTRA_EXTENSIONS = 'cfg,service';
  await build(site, { base });
  if (!onlyBuilds) {
    const server = await preview({
      root: site,
      base,
      appType: 'mpa',
      preview: { host: '127.0.0.1', port: Number(port) },
    });
    console.log(`the manual is at ${server.resolvedUrls.local[0]}`);
  }
} catch (error) {
  console.error(`docs: ${error.message}`);
  process.exit(1);
}
