import { describe, expect, it } from 'vitest';
import { microsOfStat } from '../../tools/compare/cpu.js';
import { choices, selectSections, workText } from '../../tools/compare/plan.js';
import {
  type Cell,
  type Measurement,
  type Report,
  ratiosOf,
  summaryOf,
  withoutBaseline,
} from '../../tools/compare/results.js';
import { measureAlternately, warmUp } from '../../tools/compare/scenarios/scenario.js';
import { headline, markdown, replaceMarkedSection, terminalText } from '../../tools/compare/text.js';

/** A run whose requests all took the same time. */
const run = (perSecond: number, millis: number, more: Partial<Measurement> = {}): Measurement => ({
  perSecond,
  latencies: [[millis * 1000, perSecond]],
  errors: 0,
  firstErrors: [],
  cpuPerCommand: 50,
  mebibytes: 300,
  loadCpu: 0.2,
  ...more,
});

const three: Cell = { server: 'three', runs: [run(18_800, 5), run(18_100, 6)] };
const etcd: Cell = { server: 'etcd', runs: [run(5_400, 17, { loadCpu: 0.95 })] };

function report(cells: readonly Cell[]): Report {
  const row = { name: '1', work: { command: 'SET', clients: 100 } as const, cells };
  return {
    machine: { cpu: 'CPU', cores: 2, memoryGiB: 24, node: 'v20', platform: 'linux' },
    versions: { Distributed: '1.0', etcd: '3.4' },
    rounds: 2,
    seconds: 3,
    loadProcesses: 1,
    sections: [{ name: 'table', title: 'Beside', rows: [row] }],
  };
}

describe('the benchmark results of a server', () => {
  it('the summary has the median throughput, its spread, and latencies over all runs', () => {
    const cell: Cell = { server: 'three', runs: [run(100, 1), run(300, 9), run(200, 5, { errors: 2 })] };
    expect(summaryOf(cell)).toMatchObject({ perSecond: 200, spread: 0.5, errors: 2 });
    const { p50, p99 } = summaryOf(cell)!.millis;
    expect(p50).toBeCloseTo(5, 0);
    expect(p99).toBeCloseTo(9, 0);
    expect(summaryOf({ server: 'etcd', runs: [] })).toBeUndefined();
  });

  it('the summary flags results that were limited by the load generator', () => {
    expect(summaryOf(three)!.isLoadLimited).toBe(false);
    expect(summaryOf(etcd)!.isLoadLimited).toBe(true);
  });

  it('ratios are relative to the first server in the row', () => {
    const row = report([three, etcd, { server: 'bare', runs: [] }]).sections[0]!.rows[0]!;
    expect([...ratiosOf(row)]).toEqual([['etcd', 18_450 / 5_400]]);
  });

  it('CPU time is parsed correctly for a process name with spaces and parentheses', () => {
    const fields = 'S 1 2 3 0 -1 4194560 1 0 0 0 250 31 0 0 20 0 11';
    expect(microsOfStat(`77 (node (x) y) ${fields}`)).toBe(2_810_000);
  });
});

describe('the tables', () => {
  it("show each server's spread, ratio and latencies, or why its result is missing", () => {
    const missing: Cell = { server: 'bare', runs: [], missing: 'not there' };
    const lines = terminalText(report([three, etcd, missing])).split('\n');
    expect(lines.slice(5).map((line) => line.trim().split(/ {2,}/))).toEqual([
      ['a second', 'ratio', 'p50 ms', 'p99', 'p99.9', 'CPU µs a command', 'MiB', 'errors'],
      ['1', 'SET, 100 clients'],
      ['Distributed', '18,500/s ±2 %', '5.1', '6', '6', '50', '300', '0'],
      ['etcd, 3 nodes', '5,400/s *', '3.42', '17', '17', '17', '50', '300', '0'],
      ['a bare Node.js server', '–'],
      [''],
      ['* The load generator had no CPU time left: the server may be faster.'],
      ['a bare Node.js server: not there'],
      [''],
    ]);
  });

  it("replace only the text between a documentation page's markers", () => {
    const page = 'above\n<!-- bench:compare -->\nold\n<!-- /bench:compare -->\nbelow\n';
    const odd: Cell = { server: 'etcd', runs: [], missing: 'a | b\nc' };
    const next = replaceMarkedSection(page, markdown(report([three, odd])));
    expect(next).toMatch(/^above\n<!-- bench:compare -->\n[\s\S]*\n<!-- \/bench:compare -->\nbelow\n$/);
    expect(next).not.toContain('old');
    expect(next).toContain('\n## Beside\n\n|  | Distributed | etcd, 3 nodes |\n|---|---|---|\n| SET, 100 clients |');
    expect(next).toContain('a \\| b c\n');
    expect(replaceMarkedSection(next, markdown(report([three, odd])))).toBe(next);
    expect(() => replaceMarkedSection('no marks', '')).toThrow('<!-- bench:compare -->');
  });
});

describe('a scenario', () => {
  it("every report format shows the scenario's tables, or why they are missing", () => {
    const table = [
      ['client', 'SET'],
      ['<connect>', '70,100/s'],
    ];
    const scenarios = [
      { title: 'Clients', tables: [table] },
      { title: 'Locks', tables: [], missing: 'no etcd' },
    ];
    const only: Report = { ...report([]), sections: [], scenarios };
    expect(terminalText(only)).toMatch(/\n\nClients\nclient +SET\n<connect> +70,100\/s\n\nLocks: no etcd\n$/);
    expect(markdown(only)).toContain('## Clients\n\n| client | SET |\n|---|---|\n| <connect> | 70,100/s |\n');
  });

  it('gives a slow caller as many warm-up calls as a fast one', async () => {
    const counts = { fast: 0, slow: 0 };
    await warmUp([
      async () => counts.fast++,
      () => new Promise((resolve) => setImmediate(resolve)).then(() => counts.slow++),
    ]);
    expect(counts).toEqual({ fast: 4_000, slow: 4_000 });
  });

  it('measures its candidates alternately after a warm-up, and takes medians', async () => {
    const rates = [0, 0, 1, 10, 5, 30, 2, 20];
    const medians = await measureAlternately([{ title: 'a' }, { title: 'b' }], 3, async () => ({
      rate: rates.shift()!,
    }));
    expect(medians).toEqual([
      { rate: 2, spread: { rate: 1 } },
      { rate: 20, spread: { rate: 0.5 } },
    ]);
  });
});

describe('the headline table', () => {
  it('compares Distributed with etcd, PostgreSQL and Redis, and needs results for all of them', () => {
    const commits = [
      ['Distributed, db.transaction', '1/s'],
      ['PostgreSQL, 3 nodes, SELECT FOR UPDATE', '2/s'],
      ['Redis, appendfsync always, WATCH and MULTI', '3/s'],
    ];
    const calls = [
      ['a page of 20 records', '4/s', '5/s'],
      ['an insert', '6/s', '7/s'],
    ];
    const scenarios = [commits, calls].map((table) => ({ title: '', tables: [table] }));
    const of = (...cells: readonly Cell[]) => {
      const { sections, ...rest } = report(cells);
      const rows = ['1', '4', 'queues-0', 'queues-2'].map((name) => ({ ...sections[0]!.rows[0]!, name }));
      return headline({ ...rest, scenarios, sections: [{ ...sections[0]!, rows }] });
    };
    const redis: Cell = { server: 'redisDisk', runs: [run(30_000, 1)] };
    const text = of(three, etcd, redis, { server: 'postgres', runs: [run(900, 1)] });
    expect(text!.split('\n')).toEqual([
      '| workload | Distributed, 3 nodes | etcd, 3 nodes | PostgreSQL, 3 nodes | Redis, appendfsync always |',
      '|---|---|---|---|---|',
      '| SET, 100 clients | 18,500/s ±2 % | 5,400/s |  |  |',
      '| linearizable GET, 100 clients | 18,500/s ±2 % | 5,400/s |  |  |',
      '| BullMQ, adding jobs | 18,500/s ±2 % |  | 900/s | 30,000/s |',
      '| BullMQ, working on jobs | 18,500/s ±2 % |  | 900/s | 30,000/s |',
      '| transactions | 1/s |  | 2/s | 3/s |',
      '| table inserts | 6/s |  | 7/s |  |',
      '| table pages | 4/s |  | 5/s |  |',
      '',
    ]);
    expect(of(three, etcd, redis)).toBeUndefined();
  });
});

it('baseline results are left out of the documentation', () => {
  const scenarios = (...rows: string[][]) => [{ title: 'Costs', tables: [rows] }];
  const both = report([three, { ...three, server: 'baseline' }, etcd]);
  expect(withoutBaseline({ ...both, scenarios: scenarios(['ours', 'the baseline'], ['1', '2']) })).toEqual({
    ...report([three, etcd]),
    scenarios: scenarios(['ours'], ['1']),
  });
});

describe('the plan', () => {
  it('selects rows by number or by section name', () => {
    const names = selectSections(['2', 'nodes', '7']).map(({ name, rows }) => [name, ...rows.map((row) => row.name)]);
    expect(names).toEqual([
      ['table', '2', '7'],
      ['nodes', 'nodes-SET', 'nodes-GET'],
    ]);
    expect(selectSections(choices).map(({ name }) => name)).toEqual(choices.filter((name) => !/^\d$/.test(name)));
  });

  it('labels a workload by its non-default settings', () => {
    expect(workText({ command: 'SET', clients: 1 })).toBe('SET, 1 client');
    const all = {
      command: 'GET',
      clients: 1_000,
      pipeline: 32,
      valueSize: 16_384,
      rate: 2_000,
      protocol: 'resp',
    } as const;
    expect(workText(all)).toBe('GET, 1,000 clients, 32 pipelined, 16 KiB, 2,000/s, RESP');
  });
});
