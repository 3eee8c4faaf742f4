/** A client on a fake node. Both end with the test. */
import { onTestFinished } from 'vitest';
import { Client } from '../../src/client/client.js';
import { FakeNode } from '../cli/fake-node.js';

export async function faked(): Promise<{ client: Client; node: FakeNode; map: Map<string, string> }> {
  const map = new Map<string, string>();
  const node = await new FakeNode({ map, sessions: new Map() }).start();
  onTestFinished(() => node.kill());
  const client = await Client.connect(node.address);
  onTestFinished(() => client.close());
  return { client, node, map };
}
