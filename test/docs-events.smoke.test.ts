/** Names of log events. `npx vitest run test/docs-events -u` adds new ones to the docs; it removes none. */
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { filesUnder, read, root } from './support/sources.js';

const page = read('docs/operating/monitoring.md');
const marked = /(?<=<!-- events -->\n)[\s\S]*(?=<!-- \/events -->)/;
const listed = [...marked.exec(page)![0].matchAll(/^\| `(\S+)` \| (.*) \|$/gm)].flatMap(([, subject, names]) =>
  names!.split(', ').map((name) => `${subject}.${name.replaceAll('`', '')}`),
);
const logged = filesUnder('src', '.ts').flatMap((path) => read(path).match(/(?<=\bevent: ')[^']*\.[^']*/g) ?? []);

it('each event is logged in one place, and has a name of the usual form', () => {
  expect(logged.length).toBeGreaterThan(80);
  expect(logged.filter((name, at) => logged.indexOf(name) !== at)).toEqual([]);
  expect(logged.filter((name) => !/^[a-z]+\.[a-z]+(-[a-z]+)*$/.test(name))).toEqual([]);
});

it("no documented event is renamed or removed, because users' programs rely on the names", () => {
  expect(listed.filter((name) => !logged.includes(name))).toEqual([]);
});

it('the docs list every event', async () => {
  const names = [...new Set([...listed, ...logged])].sort().map((name) => name.split('.'));
  const rows = [...new Set(names.map(([subject]) => subject))].map((subject) => {
    const own = names.filter(([of]) => of === subject).map(([, what]) => `\`${what}\``);
    return `| \`${subject}\` | ${own.join(', ')} |\n`;
  });
  await expect(
    page.replace(marked, `| subject | what happened |\n|---|---|\n${rows.join('')}`),
    'to add the new events, run: npx vitest run test/docs-events.smoke.test.ts -u',
  ).toMatchFileSnapshot(join(root, 'docs/operating/monitoring.md'));
});
