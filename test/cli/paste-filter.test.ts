import { afterEach, expect, it, vi } from 'vitest';
import { PasteFilter } from '../../src/cli/shell/paste.js';

afterEach(() => vi.restoreAllMocks());

it('Ctrl-C ends a paste whose end mark is lost, but only after a pause', async () => {
  const now = vi.spyOn(performance, 'now');
  const events: string[] = [];
  const filter = new PasteFilter({ key: () => events.push('key'), text: () => events.push('text') });
  const press = async (sequence: string, atMs: number): Promise<void> => {
    now.mockReturnValue(atMs);
    filter.press(sequence, { sequence });
    await Promise.resolve();
  };
  await press('\x1b[200~', 0);
  await press('\x03', 100);
  await press('\x03', 5_000);
  expect([events, filter.isPasting]).toEqual([['text', 'key'], false]);
});
