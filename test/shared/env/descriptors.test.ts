import { describe, expect, it } from 'vitest';
import { connectionLimit } from '../../../src/shared/env/descriptors.js';

const limits = (soft: string) =>
  `Limit            Soft Limit  Hard Limit  Units\nMax open files   ${soft}   1048576   files\n`;

describe('the connection limit', () => {
  it('leaves file descriptors for the node itself', () => {
    expect(connectionLimit(10_000, limits('1024'))).toEqual({ maxConnections: 800, maxFiles: 1024 });
    expect(connectionLimit(10_000, limits('64'))).toEqual({ maxConnections: 1, maxFiles: 64 });
  });

  it('is the default if there are plenty of file descriptors, or if their limit is unknown', () => {
    for (const text of [limits('1048576'), limits('unlimited'), ''])
      expect(connectionLimit(10_000, text)).toEqual({ maxConnections: 10_000 });
  });
});
