/** A task for test/env/threads.test.ts. */
export function misbehave(how, { mayGoOn }) {
  if (how === 'throws') throw new Error('on purpose');
  while (how === 'hangs');
  const kept = [];
  for (let i = 0; how !== 'returns' && i < 20 && mayGoOn(0); i++) kept[how === 'hoards' ? i : 0] = Array(1e6).fill(i);
  return how;
}
