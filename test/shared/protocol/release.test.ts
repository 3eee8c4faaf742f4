import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { isSupportedPeer, RELEASE } from '../../../src/shared/protocol/release.js';

it.each([
  ['package.json', /"version": "(.*)"/],
  ['package-lock.json', /"version": "(.*)"/],
  ['deploy/helm/Chart.yaml', /appVersion: (.*)/],
  ['CHANGELOG.md', /^## (.*)/m],
  ['docs/install.md', /distributed-([\d.]+)\.tgz/],
  ['docs/deploying.md', /distributed-([\d.]+)\.tgz/],
])('%s names this release', (file, pattern) => {
  expect(pattern.exec(readFileSync(new URL(`../../../${file}`, import.meta.url), 'utf8'))?.[1]).toBe(RELEASE);
});

it('members may run 0.13 and later releases', () => {
  const releases = ['0.7.0', '0.9.0', '0.11.3', '0.12.0', RELEASE, '0.100.0', '1.0.0'];
  expect(releases.filter(isSupportedPeer)).toEqual(releases.slice(4));
});
