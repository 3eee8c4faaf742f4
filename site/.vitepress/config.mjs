import { readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { slug } from 'github-slugger';

/** A group for each section of the manual's index, with the pages to which it links. */
function sidebar() {
  const [, ...sections] = readFileSync(new URL('../../docs/README.md', import.meta.url), 'utf8').split(/^## /m);
  return sections.map((section, at) => ({
    text: section.split('\n')[0],
    collapsed: at > 2,
    items: [...section.matchAll(/\[(.+?)\]\((.+?)\.md\)/g)].map(([, text, path]) => ({
      text: text[0].toUpperCase() + text.slice(1),
      link: posix.join('/docs', path),
    })),
  }));
}

const isForUsers = (path) =>
  !/^(CHANGELOG|OLDER-RELEASES|CONTRIBUTING|ARCHITECTURE|docs\/README|docs\/internals\/)/.test(path);

/** Lets people type questions. The browser gets this function as text, so it can use nothing outside itself. */
function processTerm(term) {
  const word = term.toLowerCase();
  const isFiller =
    /^(a|an|and|are|be|by|can|do|does|for|how|i|if|in|is|it|me|my|of|on|or|should|so|that|the|there|this|to|we|what|when|which|why|will|with|you|your)$/;
  return isFiller.test(word) ? null : word.replace(/(?<=...)(ations?|ating|ate[ds]?|ing|ie[ds]|e[ds]?|(?<!s)s|y)$/, '');
}

export default {
  title: 'Distributed',
  description: 'A strongly consistent, transactional key-value store for Node.js',
  srcDir: 'pages',
  srcExclude: ['public/**'],
  outDir: 'dist',
  cacheDir: '.cache',
  rewrites: { 'README.md': 'index.md' },
  // The table of flags needs the whole width.
  transformPageData({ relativePath, frontmatter }) {
    if (relativePath.endsWith('/configuration.md')) frontmatter.aside = false;
  },
  markdown: { anchor: { slugify: slug }, attrs: { disable: true } },
  themeConfig: {
    nav: [
      { text: 'Manual', link: '/docs/README' },
      { text: 'API', link: '/api/index.html', target: '_self' },
    ],
    sidebar: sidebar(),
    outline: [2, 3],
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        _render: (source, env, markdown) => (isForUsers(env.relativePath) ? markdown.render(source, env) : ''),
        miniSearch: {
          options: { processTerm },
          searchOptions: {
            fuzzy: (term) => term.length > 6 && 1,
            prefix: (term) => term.length > 3,
            boost: { title: 2, titles: 1.5, text: 1 },
          },
        },
      },
    },
  },
};
