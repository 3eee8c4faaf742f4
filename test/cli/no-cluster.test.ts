import { expect, it, onTestFinished, vi } from 'vitest';
import { noNodeMessage, printNotice } from '../../src/apps/terminal/report.js';
import { sendAcl } from '../../src/cli/admin/user.js';
import { freePort } from '../support/cluster.js';

it('says how to start a cluster only if nothing listens at the default addresses', () => {
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  const told = (reason: string, ...ports: number[]) => {
    printNotice(noNodeMessage(ports.map((port) => ({ text: `127.0.0.1:${port}: ${reason}` }))));
    return write.mock.lastCall![0];
  };
  expect(told('connection refused', 8080, 8081, 8082)).toMatch(/refused; .*--at.*distributed up\n$/);
  expect(told('connection refused', 9001)).toMatch(/refused\n$/);
  expect(told('timed out', 8080, 8081, 8082)).toMatch(/timed out\n$/);
});

it('the user commands report a closed port as "connection refused"', async () => {
  await expect(sendAcl([{ host: '127.0.0.1', port: await freePort() }], 'LIST')).rejects.toThrow(/connection refused$/);
});
