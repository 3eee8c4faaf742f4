import { expect, it, onTestFinished } from 'vitest';
import { PseudoTerminal } from './pseudo-terminal.js';
import { fakeNode } from './script-run.js';

it('the prompt sends "constructor" and "__proto__" like any other command', async () => {
  const { node } = await fakeNode();
  const terminal = new PseudoTerminal(['cli', node.address], { DISTRIBUTED_HISTORY: '' });
  onTestFinished(() => terminal.kill());
  await terminal.shows('>');
  node.script = (line) => (line === 'constructor' || line === '__proto__' ? 'OK' : undefined);
  terminal.type('constructor\r__proto__\rexit\r');
  expect(await terminal.exited).toBe(0);
  expect(node.received).toEqual(['constructor', '__proto__', 'QUIT']);
});
