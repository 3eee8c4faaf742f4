/** The pages hold what a reader looks for, and what they name exists. */
import { existsSync } from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import { describe, expect, it } from 'vitest';
import { versions } from '../src/core/store/store.js';
import { filesUnder, read, root } from './support/sources.js';
import { transcript } from './support/transcript.js';

describe('the docs', () => {
  const pages = [
    'README.md',
    'ARCHITECTURE.md',
    'CHANGELOG.md',
    'CONTRIBUTING.md',
    'OLDER-RELEASES.md',
    'SECURITY.md',
    ...filesUnder('docs', '.md'),
  ];

  it('name only files that exist', () => {
    const named = pages.flatMap((page) =>
      [...read(page).matchAll(/`((?:src|test|assembly|scripts|tools|build|docs)\/[^`* ]*)(?: [^`]*)?`/g)].map(
        ([, path]) => path!,
      ),
    );
    expect(named.length).toBeGreaterThan(60);
    expect(named.filter((path) => !existsSync(join(root, path)))).toEqual([]);
  });

  it('link only to pages and headings that exist', () => {
    const anchor = (heading: string) =>
      heading
        .toLowerCase()
        .replace(/[^\p{L}\p{N} _-]/gu, '')
        .replaceAll(' ', '-');
    const broken = pages.flatMap((page) =>
      [...read(page).matchAll(/\]\(([^)#:]*)(?:#([^)]*))?\)/g)].filter(([, path, heading]) => {
        const target = path === '' ? page : join(dirname(page), path!);
        if (!existsSync(join(root, target))) return true;
        const headings = [...read(target).matchAll(/^#+ (.*)$/gm)].map((match) => anchor(match[1]!));
        return heading !== undefined && !headings.includes(heading);
      }),
    );
    expect(broken.map(([link]) => link)).toEqual([]);
  });

  it('say to install the package wherever npx could download a different one', () => {
    const risky = pages.filter((page) => read(page).includes('npx distributed'));
    expect(risky.filter((page) => !/install\.md[#)]|^# Installing$/m.test(read(page)))).toEqual([]);
  });

  it('are all linked from the index of the manual, and the index from the README', () => {
    const index = 'docs/README.md';
    const others = pages.filter((page) => ![index, 'README.md', 'SECURITY.md'].includes(page));
    expect(others.filter((page) => !read(index).includes(`](${relative('docs', page).replaceAll(sep, '/')})`))).toEqual(
      [],
    );
    expect(read('README.md')).toContain(`](${index})`);
  });

  it('have a heading for each call of the client', () => {
    const classes = ['keys', 'collections', 'space', 'db'].map((name) => read(`src/client/db/${name}.ts`));
    const bodies = classes.flatMap((source) => source.match(/^export class .*?^}/gms) ?? []).join('\n');
    const calls = [...bodies.matchAll(/^ {2}(?:async )?\*?(\w+)[(<]/gm)].map(([, name]) => name!);
    expect(calls.length).toBeGreaterThan(60);
    const reference = ['client', 'coordination', 'messaging'].map((name) => read(`docs/reference/${name}.md`)).join('');
    // "State and events" covers the listeners.
    const exempt = ['constructor', 'on', 'once', 'off', 'removeListener'];
    expect(calls.filter((name) => !exempt.includes(name) && !reference.includes(`# ${name}\n`))).toEqual([]);
  });

  it('keep the README within 1,125 words, and the overview within 1,000', () => {
    const words = (page: string) => read(page).match(/\S+/g)!.length;
    expect(words('README.md')).toBeLessThanOrEqual(1_125);
    expect(words('ARCHITECTURE.md')).toBeLessThanOrEqual(1_000);
  });

  it('have no table cell of more than 240 characters', () => {
    const long = pages.flatMap((page) =>
      read(page)
        .split('\n')
        .filter((line) => line.startsWith('|'))
        .flatMap((row) => row.split(/(?<!\\)\|/))
        .filter((cell) => cell.trim().length > 240)
        .map((cell) => `${page}:${cell.slice(0, 60)}`),
    );
    expect(long).toEqual([]);
  });

  it('mention no commit hashes, and use the term "data version"', () => {
    const commit = /\b(?=[a-f]*\d)(?=\d*[a-f])[\da-f]{7,40}\b/g;
    const logVersion = /version\s+\d+\s+of\s+the\s+log/g;
    const found = pages.flatMap((page) =>
      [commit, logVersion].flatMap((pattern) => read(page).match(pattern) ?? []).map((words) => `${page}: ${words}`),
    );
    expect(found).toEqual([]);
  });

  it('have a table row for each data version', () => {
    const section = /# Data versions\n[\s\S]*?\n## /.exec(read('docs/internals/data-versions.md'))![0];
    const listed = [...section.matchAll(/^\| (\d+) \|/gm)].map(([, version]) => Number(version));
    expect(listed).toEqual(Array.from({ length: versions.newest }, (_, i) => i + 1));
  });

  it('show the two start commands and the tested transcript in the README', () => {
    const readme = read('README.md');
    for (const command of ['npm start', 'npm test']) expect(readme).toContain(`\n\`\`\`\n${command}\n\`\`\`\n`);
    const shown = transcript.map(([command, reply]) => `> ${command}\n${reply}\n`).join('');
    expect(readme).toContain(`\n\`\`\`\n${shown}\`\`\`\n`);
    expect(read('LICENSE')).toContain('Apache License');
  });

  it('have a command table that matches the program', async () => {
    const { commands, signature } = await import('../src/shared/protocol/commands.js');
    const page = /<!-- commands -->[\s\S]*<!-- \/commands -->/.exec(read('docs/reference/commands.md'))![0];
    const cell = (text: string) => text.replaceAll('|', '\\|');
    const row = (command: (typeof commands)[number]) =>
      `| \`${cell(signature(command))}\` | ${cell(command.summary)} | ${cell(command.replies)} |`;
    const rows = page.split('\n');
    expect(commands.map(row).filter((line) => !rows.includes(line))).toEqual([]);
    expect(page.match(/^\| `[A-Z]+[^`]*` \|/gm)).toHaveLength(commands.length);
  });

  it('name each Redis command of the line protocol, except those on collections, which all work', async () => {
    const { redisLineCommands } = await import('../src/shared/protocol/line-commands.js');
    const { redisRows } = await import('../src/shared/protocol/redis-commands.js');
    const collections = ['hash', 'list', 'set', 'sorted-set', 'geo', 'stream'];
    const text = ['differences', 'locks', 'history'].map((name) => read(`docs/reference/${name}.md`)).join('');
    const names = [...redisLineCommands].flatMap(([key, { name }]) =>
      collections.includes(redisRows.get(key)!.group) ? [] : [name],
    );
    expect(names.length).toBeGreaterThan(80);
    expect(names.filter((name) => !new RegExp(`[\` ]${name}[\` ]`).test(text))).toEqual([]);
  });

  it('list every flag of `up` and the clients with its environment variable', async () => {
    const page = read('docs/reference/configuration.md');
    const program = read('src/cli/program.ts') + read('src/cli/tls.ts');
    const flags = [...program.matchAll(/flag\(\s*'--([a-z-]+)/g)].map((match) => match[1]!);
    expect(flags.length).toBeGreaterThan(5);
    const variable = (flag: string) => `DISTRIBUTED_${flag.replaceAll('-', '_').toUpperCase()}`;
    const rows = page.split('\n').filter((line) => line.startsWith('| `--'));
    const untold = flags.filter(
      (flag) => !rows.some((row) => row.startsWith(`| \`--${flag}`) && row.includes(`\`${variable(flag)}\``)),
    );
    expect(untold).toEqual([]);
  });
});
