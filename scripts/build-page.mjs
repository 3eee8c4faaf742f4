#!/usr/bin/env node
/** Bundles the web page with its libraries, and lists their licences. The server expects these names of files. */
import { fileURLToPath } from 'node:url';
import { build } from 'vite';

const inRoot = (path) => fileURLToPath(new URL(`../${path}`, import.meta.url));

await build({
  configFile: false,
  root: inRoot('src/apps/ui/page'),
  base: './',
  logLevel: 'warn',
  oxc: { jsx: { runtime: 'automatic', importSource: 'preact', development: false } },
  build: {
    outDir: inRoot('dist/apps/ui/page'),
    emptyOutDir: false,
    modulePreload: false,
    license: { fileName: 'licenses.md' },
    rolldownOptions: { output: { entryFileNames: 'page.js', assetFileNames: 'page[extname]' } },
  },
}).catch((error) => {
  process.stderr.write(`build-page: ${error.message}\n`);
  process.exit(1);
});
