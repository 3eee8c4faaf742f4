/** The record of the users, and the rules that change it. */
import { describe, expect, it } from 'vitest';
import {
  formatUsers,
  newUser,
  parseUsers,
  permissionsOf,
  type User,
  unrestrictedDefault,
} from '../../../src/core/replica/users/record.js';
import { applyRules, describeUser } from '../../../src/core/replica/users/rules.js';
import { EVERY_CATEGORY } from '../../../src/shared/protocol/needs.js';

const changed = (rules: string): User | string => applyRules(newUser('app'), rules.split(' '));

describe('the user record', () => {
  it('round-trips through its encoding, and has space for 1,000 tokens', () => {
    const secrets = Array.from({ length: 1_000 }, (_, i) => i.toString(16).padStart(64, '0'));
    const users = [
      unrestrictedDefault,
      { ...newUser('app'), secrets: [...secrets, `scrypt:${'a'.repeat(22)}:${'b'.repeat(43)}`] },
    ];
    const bytes = formatUsers(users);
    expect(bytes.length).toBeLessThan(60_000);
    expect(parseUsers(bytes)).toEqual(users);
  });

  it('a user record in a newer format is refused', () => {
    expect(() => parseUsers(Buffer.from('{"format":2,"users":[]}'))).toThrow('written by a newer version');
  });
});

describe('ACL rules', () => {
  it.each([
    ['on nopass allkeys allchannels +@all', 'user app on nopass ~* &* +@all'],
    [
      '+@all -@admin +@read',
      'user app off resetchannels -@all +@read +@write +@pubsub +@transaction +@scripting +@connection +@dangerous -@admin',
    ],
    ['~a:* %R~b:* %w~c:* %RW~d:* &e:*', 'user app off ~a:* %R~b:* %W~c:* ~d:* &e:* -@all'],
    [
      '+@all -@dangerous',
      'user app off resetchannels -@all +@read +@write +@pubsub +@transaction +@scripting +@connection',
    ],
    [`#${'a'.repeat(64)} !${'a'.repeat(64)} +@read`, 'user app off resetchannels -@all +@read'],
    [`nopass #${'a'.repeat(64)}`, `user app off #${'a'.repeat(64)} resetchannels -@all`],
    ['on ~* reset', 'user app off resetchannels -@all'],
  ])('%s result in: %s', (rules, line) => {
    const user = changed(rules) as User;
    expect(describeUser(user)).toBe(line);
    // The line makes the same user again.
    const again = applyRules(newUser('app'), line.split(' ').slice(2)) as User;
    expect(describeUser(again)).toBe(line);
  });

  it.each(['~', '~*a', '~a?*', '+cas', '+select|0', '+@json', '#abc', '(~a*)', '-'])('%s is refused', (rule) => {
    expect(changed(rule)).toMatch(/^ERR Error in ACL SETUSER modifier '/);
  });

  it('a user that is allowed everything skips permission checks', () => {
    expect(permissionsOf(unrestrictedDefault)).toBe('all');
    expect(permissionsOf(changed('allkeys +@all') as User)).toMatchObject({ categories: EVERY_CATEGORY });
  });
});
