import dns from 'node:dns';
import { describe, expect, it, vi } from 'vitest';
import { momentAt, period } from '../../src/cli/data/moment.js';
import { loopbackNameWarning, unreachablePeerWarning } from '../../src/cli/serve/node.js';
import * as values from '../../src/cli/values.js';
import { formatAddress, isLoopback, parseAddress } from '../../src/client/address.js';
import { flagsToListenAt, flagsToMatchAddress } from '../../src/core/config/options.js';

describe('values of flags', () => {
  it('may be durations with a unit', () => {
    const read = values.duration(1, 10_000_000);
    expect(['500', '500ms', '5s', '1.5s', '2m', '1h'].map(read)).toEqual([500, 500, 5_000, 1_500, 120_000, 3_600_000]);
    for (const bad of ['', '5 ', '-1', '5d', '5y', 's', '0']) expect(() => read(bad)).toThrow('It should be a time');
  });

  it.each([
    ['1500ms', 1_500],
    ['5 s', 5_000],
    ['2min', 120_000],
    ['1.5 hours', 5_400_000],
    ['7d', 604_800_000],
    ['1w', 604_800_000],
  ])('take the same units in a duration, a range, a period and a moment: %s', (text, ms) => {
    expect(values.duration(1, 1e12)(text)).toBe(ms);
    expect(values.durationRange(1, 1e12)(`1s-${text}`)).toEqual([1_000, ms]);
    expect(period(text)).toBe(ms);
    expect(momentAt(text, 1e12)).toBe(1e12 - ms);
  });

  it('may be ranges with a unit at both ends or at neither', () => {
    const read = values.durationRange(10, 600_000);
    expect(read('400-800')).toEqual([400, 800]);
    for (const bad of ['10-20s', '1s-2s-3s', '1s-', '2s-1s']) expect(() => read(bad)).toThrow('It should be a range');
  });

  it('may be sizes with a unit', () => {
    const read = values.size(0, 4 * 1024 ** 3);
    expect(['0', '10', '1kb', '1KiB', '512MiB', '2GiB', '1.5GB'].map(read)).toEqual([
      0,
      10,
      1_000,
      1_024,
      512 * 1024 ** 2,
      2 * 1024 ** 3,
      1_500_000_000,
    ]);
    for (const bad of ['', '5GiB', '-1', '1TB', 'GB']) expect(() => read(bad)).toThrow('It should be a size');
    expect(() => values.size(1, 1_048_576)('2GiB')).toThrow('It should be a size from 1 byte to 1MiB.');
  });

  it('may be ranges, lists of ports and lists of peers', () => {
    expect(values.durationRange(10, 1_000)('400-800')).toEqual([400, 800]);
    expect(values.ports('8080')).toEqual([8080]);
    expect(values.ports('8080,8081,8082')).toEqual([8080, 8081, 8082]);
    expect(values.peers('1=127.0.0.1:8080, 2=[::1]:8081,3=db.example:8082')).toEqual([
      { id: 1, address: '127.0.0.1:8080' },
      { id: 2, address: '[::1]:8081' },
      { id: 3, address: 'db.example:8082' },
    ]);
  });
});

describe('an address', () => {
  it('is host:port, with brackets around IPv6', () => {
    for (const text of ['127.0.0.1:8080', 'localhost:1', '[::1]:8080', 'db-1.example.org:65535'])
      expect(formatAddress(parseAddress(text))).toBe(text);
    expect(parseAddress('[::1]:8080').host).toBe('::1');
  });

  it.each([
    '',
    ':8080',
    '127.0.0.1',
    '127.0.0.1:',
    '127.0.0.1:0',
    '127.0.0.1:65536',
    '::1:8080',
    'a b:1',
    'http://a:1',
  ])('is rejected if it is %j', (text) => {
    expect(() => parseAddress(text)).toThrow('is not an address; it should be host:port');
  });

  it.each([
    ['::1:29041', '[::1]:29041'],
    ['::1:8081', '[::1]:8081'],
    ['fd00::5', '[fd00::5]:8080'],
    ['fd00:0:0:0:0:0:0:1234', '[fd00:0:0:0:0:0:0:1234]:8080'],
    ['[::1]', '[::1]:8080'],
    ['10.0.0.5', '10.0.0.5:8080'],
    ['10.0.0.5:0', '10.0.0.5:8080'],
    ['http://10.0.0.5:8081/', '10.0.0.5:8081'],
    ['http://db-1:8081', 'db-1:8081'],
    ['db-1', '127.0.0.1:8080'],
  ])('is rejected if it is %s, and the error suggests %s', (text, meant) => {
    expect(() => parseAddress(text)).toThrow(`"${text}" is not an address; it should be host:port, such as ${meant}`);
  });

  it('a member’s address must be reachable from other machines', () => {
    for (const text of ['10.0.0.5:8080', '127.0.0.1:8080', 'db-1:8080', '[fd00::5]:8080'])
      expect(formatAddress(values.memberAddress(text))).toBe(text);
    for (const host of ['0.0.0.0', '0', '[::]', '[0:0:0:0:0:0:0:0]', '[::ffff:0.0.0.0]'])
      expect(() => values.memberAddress(`${host}:81`)).toThrow(
        / stands for every address .*, such as 10\.0\.0\.5:81\.$/,
      );
    for (const host of ['224.0.0.1', '255.255.255.255', '[ff02::1]'])
      expect(() => values.memberAddress(`${host}:81`)).toThrow(' stands for a group of machines');
  });

  it('is recognized as loopback if only this machine can use it', () => {
    expect(['127.0.0.1', '127.1.2.3', 'localhost', '::1'].every(isLoopback)).toBe(true);
    expect(['0.0.0.0', '::', '10.0.0.1', '127.evil.example', 'example.org'].some(isLoopback)).toBe(false);
  });

  it('a node warns if its address in --peers does not match --host', () => {
    const peers = [
      { id: 1, address: '10.0.0.1:9001' },
      { id: 2, address: '127.0.0.1:9002' },
    ];
    expect(unreachablePeerWarning({ id: 1, host: '127.0.0.1', peers })).toContain('pass --host 10.0.0.1 --insecure');
    expect(unreachablePeerWarning({ id: 1, host: '0.0.0.0', peers })).toBeUndefined();
    expect(unreachablePeerWarning({ id: 2, host: '127.0.0.1', peers })).toBeUndefined();
    const everywhere = [{ id: 1, address: '0.0.0.0:9001' }];
    expect(unreachablePeerWarning({ id: 1, host: '0.0.0.0', peers: everywhere })).toContain(
      'name an address of its machine',
    );
    expect(unreachablePeerWarning({ id: 1, host: '127.0.0.1', peers: undefined })).toBeUndefined();
  });

  it('a node warns if its host name resolves to a loopback address', async () => {
    const lookup = vi.spyOn(dns.promises, 'lookup');
    const resolvesTo = (address: string) =>
      lookup.mockImplementation((async () => ({ address, family: 4 })) as unknown as typeof dns.promises.lookup);
    resolvesTo('127.0.1.1');
    expect(await loopbackNameWarning('db-4')).toMatch(/^db-4 is 127\.0\.1\.1 on this machine, where no other machine /);
    resolvesTo('10.0.0.4');
    expect(await loopbackNameWarning('db-4')).toBeUndefined();
    lookup.mockRestore();
    for (const host of ['127.0.0.1', 'localhost', '::1', '0.0.0.0'])
      expect(await loopbackNameWarning(host)).toBeUndefined();
  });

  it.each([
    ['127.0.0.1:8080', '127.0.0.1', undefined],
    ['127.0.0.1:8080', 'localhost', undefined],
    ['localhost:8080', '127.0.0.1', undefined],
    ['10.0.0.2:8080', '10.0.0.2', undefined],
    ['10.0.0.2:8080', '0.0.0.0', undefined],
    ['127.0.0.2:8080', '127.0.0.1', '--host 127.0.0.2'],
    ['10.0.0.2:8080', '127.0.0.1', '--host 10.0.0.2 --insecure'],
    ['[fd00::2]:8080', 'localhost', '--host fd00::2 --insecure'],
    ['box.example:8080', '127.0.0.1', undefined],
    ['10.0.0.2:9001', '127.0.0.1', '--port 9001 --host 10.0.0.2 --insecure'],
    ['10.0.0.2:9001', '10.0.0.2', '--port 9001'],
  ])('for the address %s and a node listening on %s, port 8080, the suggested flags are %s', (known, host, flags) => {
    expect(flagsToMatchAddress(known, host, 8080)).toBe(flags);
  });
});

it('a node that requires TLS is never advised to pass --insecure', () => {
  const address = '10.0.0.1:8080';
  expect(unreachablePeerWarning({ id: 1, host: '127.0.0.1', peers: [{ id: 1, address }] }, true)).toMatch(
    /--host 10.0.0.1$/,
  );
  expect(flagsToMatchAddress(address, '127.0.0.1', 8080, true)).toBe('--host 10.0.0.1');
  expect(flagsToListenAt(address, true)).toBe('--port 8080 --host 10.0.0.1');
});
