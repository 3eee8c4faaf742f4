/**
 * What derives from the table of options. `npx vitest run test/core/replica/option-table.test.ts -u` rewrites the docs.
 */
import { join } from 'node:path';
import { Command } from 'commander';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { addPassedFlags, flagOf, flagRows, flagsOf, formatValue, readFlags } from '../../../src/cli/flag.js';
import { launchOptionTable, type OptionRow, optionTable } from '../../../src/core/config/option-table.js';
import {
  apiRows,
  checkEachOption,
  checkOf,
  type EmbeddedOptions,
  flagsToOptionNames,
} from '../../../src/node/embed/options.js';
import { read, root } from '../../support/sources.js';

const code = (text: unknown): string => `\`${text}\``;
const tableOf = (head: readonly string[], rows: readonly (readonly string[])[]): string =>
  [`| ${head.join(' | ')} |`, `|${'---|'.repeat(head.length)}`, ...rows.map((row) => `| ${row.join(' | ')} |`)].join(
    '\n',
  );

/** Compares the text between the page's `options` markers with the table. */
async function expectTable(page: string, table: string): Promise<void> {
  const marked = /(?<=<!-- options -->\n)[\s\S]*(?=<!-- \/options -->)/;
  expect(marked.test(read(page)), 'the markers').toBe(true);
  await expect(
    read(page).replace(marked, () => `${table}\n`),
    `to regenerate ${page}, run: npx vitest run test/core/replica/option-table.test.ts -u`,
  ).toMatchFileSnapshot(join(root, page));
}

describe('the docs', () => {
  it('list every flag of a node with its environment variable, values and default', async () => {
    const shown = (row: OptionRow, value: unknown) => formatValue(row, value) ?? String(value);
    const examples: Readonly<Record<string, string>> = {
      peers: code('1=host:port,2=host:port,…'),
      addresses: code('host:port,…'),
      prefixes: `${code('pages/,api/')}, or ${code('*')} for all keys`,
    };
    const valuesOf = (row: OptionRow): string => {
      if ('bounds' in row) return row.bounds.map((bound) => shown(row, bound)).join(' to ');
      return row.type === 'choice' ? row.choices.join(', ') : (examples[row.type] ?? '');
    };
    const rows = flagRows(optionTable)
      .filter(([, row]) => !row.hidden)
      .map(([, row]) => [
        code(row.flag) + (row.env === false ? '' : `<br>${code(flagOf(row).envVar)}`),
        row.docs ?? row.help,
        valuesOf(row),
        row.default === undefined ? (row.defaultText ? code(row.defaultText) : '') : code(shown(row, row.default)),
      ]);
    await expectTable(
      'docs/reference/configuration.md',
      tableOf(['flag and variable', 'meaning', 'values', 'default'], rows),
    );
  });

  it('list the options of startNode that differ from their flags', async () => {
    const literal = (value: unknown) => code(JSON.stringify(value).replaceAll('"', "'").replaceAll(',', ', '));
    const isLikeFlag = (key: string, row: OptionRow) =>
      row.flag?.split(' ')[0] === `--${key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}` &&
      !row.hidden &&
      !['dataDir', 'peers', 'join'].includes(key);
    const differing = [...apiRows].filter(([key, row]) => !isLikeFlag(key, row));
    const rows = differing.map(([key, row]) => [
      code(key),
      row.flag === undefined || row.hidden ? row.help : code(row.flag.split(' ')[0]),
      checkOf(row)[0].replace(` to ${Number.MAX_SAFE_INTEGER}`, ''),
      row.required ? 'required' : row.default === undefined ? (row.defaultText ?? '') : literal(row.default),
    ]);
    await expectTable('docs/guides/embedding.md', tableOf(['option', 'flag or meaning', 'values', 'default'], rows));
  });
});

describe('a row of the option table', () => {
  const table = {
    pauseMs: { flag: '--pause <time>', type: 'duration', bounds: [1, 9_000], default: 5, help: '', up: true },
    isLoud: { flag: '--loud', type: 'switch', help: '', up: true },
    width: { flag: '--line-width <n>', type: 'integer', bounds: [1, 99], default: 80, help: '' },
  } as const;

  it("defines a flag whose value is stored under the row's key", () => {
    const node = new Command();
    for (const option of flagsOf(table)) node.addOption(option);
    node.parse(['--pause', '2s', '--loud'], { from: 'user' });
    expect(readFlags(node, table)).toEqual({ pauseMs: 2_000, isLoud: true, width: 80 });
  });

  it('says whether `up` passes the flag on', () => {
    const up = new Command();
    const passed = addPassedFlags(up, table);
    up.parse(['--pause=2s', '--loud'], { from: 'user' });
    expect(passed).toEqual(['--pause', '2s', '--loud']);
    expect(up.options.map((option) => option.long)).toEqual(['--pause', '--loud']);
  });

  it('has a default that startNode accepts', () => {
    for (const [key, row] of apiRows)
      if (row.default !== undefined) expect(checkOf(row)[1](row.default), key).toBe(true);
  });

  it('error messages for startNode use option names instead of flags', () => {
    expect(flagsToOptionNames('pass --data-dir (--memory-limit), --tls-peer-ca, --log-level or --ports')).toBe(
      "pass 'dataDir' ('memoryLimitBytes'), 'tls.peerCa', --log-level or --ports",
    );
  });
});

it.each(['constructor', 'toString', '__proto__', 'logLevel', 'tlsCert'])('startNode has no option %s', (name) => {
  const options = { dataDir: 'data', [name]: 1 } as EmbeddedOptions;
  expect(() => checkEachOption(options)).toThrow(`startNode has no option '${name}'; it has id, host, `);
});

it('accepts an enum value in any letter case, from an environment variable or a flag', () => {
  vi.stubEnv('DISTRIBUTED_LOG_FORMAT', 'JSON');
  onTestFinished(() => void vi.unstubAllEnvs());
  const { logFormat, logLevel } = launchOptionTable;
  const command = new Command().exitOverride().addOption(flagOf(logFormat)).addOption(flagOf(logLevel));
  expect(command.parse(['--log-level=Warn'], { from: 'user' }).opts()).toEqual({ logFormat: 'json', logLevel: 'warn' });
});
