import { describe, expect, it } from 'vitest';
import { faked } from './faked.js';

describe('a write conditional on the value undefined, as read from a missing key', () => {
  it('is refused by every call, and nothing is sent', async () => {
    const { client, node } = await faked();
    const old = await client.get('a');
    for (const ifEqual of [old, null as never]) {
      const call = client.set('a', '1', { ifEqual });
      await expect(call).rejects.toThrow(TypeError);
      await expect(call).rejects.toThrow("only: 'absent'");
    }
    await expect(client.set('a', '1', { only: 'existing', ifEqual: old })).rejects.toThrow(TypeError);
    await expect(client.cas('a', old!, '1')).rejects.toThrow(TypeError);
    await expect(client.delIfEqual('a', old!)).rejects.toThrow(TypeError);
    expect(node.received).toEqual(['GET a']);
  });

  it("is allowed together with the equivalent only: 'absent'", async () => {
    const { client, node } = await faked();
    await client.set('a', '1', { only: 'absent', ifEqual: undefined });
    expect(node.received).toEqual(['SET a 1 NX']);
  });
});
