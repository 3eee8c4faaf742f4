/** The verdicts on the results page come from the records of the suites, and cannot be typed. */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { recordPath } from '../tools/ci/records.mjs';
import { renderPage, resultsPage, sectionOf } from '../tools/ci/report.mjs';
import { read, root } from './support/sources.js';

it('the results page is what its records render', async () => {
  await expect(
    renderPage(),
    'to render it again, run: npx vitest run test/docs-results.smoke.test.ts -u',
  ).toMatchFileSnapshot(join(root, resultsPage));
});

it.each([
  ['full', '936a92b94545a89f'],
  ['search', '031594dfac849212'],
])('the section of .ci/%s has a record, or the text that 0.11 published without one', (suite, published) => {
  const hash = createHash('sha256')
    .update(sectionOf(suite).exec(read(resultsPage))![0])
    .digest('hex');
  expect(existsSync(recordPath(suite)) || hash.startsWith(published), `only .ci/${suite} may write it`).toBe(true);
});
