/** The examples of docs/guides/etcd.md. */
import { read } from '../../../support/sources.js';

/** The block in a language under a heading, with these addresses in place of the guide's three. */
export function example(heading: string, language: string, addresses: readonly string[]): string {
  const section = read('docs/guides/etcd.md')
    .split(/^## /m)
    .find((text) => text.startsWith(`${heading}\n`));
  const block = new RegExp(`^\`\`\`${language}\n([^]*?)^\`\`\``, 'm').exec(section ?? '')?.[1];
  if (block === undefined) throw new Error(`the guide has no ${language} under "${heading}"`);
  return block.replace(/127\.0\.0\.1:(2379|2380|2381)/g, (_, port) => addresses[Number(port) - 2379]!);
}
