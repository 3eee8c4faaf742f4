import { describe, expect, it } from 'vitest';
import { Client } from '../../src/client/client.js';
import { runProgram } from '../support/cluster.js';

const url = 'redis://app:s3cret@127.0.0.1:7000';

describe('the error for a wrong address', () => {
  it.each([
    [{ host: 'db', Port: 7000, user: 'app', password: 's3cret' }, "{ host: 'db', port: undefined } is"],
    [{ host: 'db', port: 0, token: 'app:s3cret', tls: { key: 's3cret' } }, "{ host: 'db', port: 0 } is"],
    [[{ host: 'db', port: 7000, password: 's3cret' }], 'a list is'],
    [{ host: url }, "'redis://***@127.0.0.1:7000'"],
    [new URL('redis://app:s3cret@db'), "host: 'db'"],
    [url, '"redis://***@127.0.0.1:7000" is not an address; it should be host:port, such as 127.0.0.1:7000'],
    ['app:p@s3cret/s3cret@db', '"***@db" is'],
  ])('hides the password in %j', async (address, shown) => {
    const error: unknown = await Client.connect(address as string).catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({ name: 'AddressError', message: expect.stringContaining(shown) });
    expect(String(error)).not.toContain('s3cret');
  });

  it('hides the password when the CLI echoes the argument', async () => {
    const { code, stderr } = await runProgram(['user', 'list'], { env: { DISTRIBUTED_AT: `${url}/16` } });
    expect(code).toBe(2);
    expect(stderr).toContain("'redis://***@127.0.0.1:7000/16'");
    expect(stderr).not.toContain('s3cret');
  });
});
