/** `docker run --env-file`, `--flag=~/x` and most configuration files pass on text that was written for a shell. */

/** Each pattern spares what names commonly contain, such as O'Brien, PROGRA~1 and the share `c$`. */
const shellSyntax = {
  'a quote': /["`]|(^|[/\\])'|'$/,
  'a variable': /\$[\w{(]|%[a-z_]{3,}%/i,
  'a leading ~': /^~/,
  'a comment': /\s#/,
  'white space at one end': /^\s|\s($|\/)/,
  'an escaped space': /\\ /,
};

/** Explains why a path or prefix is probably not what was meant. Undefined if a shell would have left it as it is. */
export function shellSyntaxIn(text: string): string | undefined {
  const [found] = Object.entries(shellSyntax).find(([, pattern]) => pattern.test(text)) ?? [];
  const remedy = 'no shell has read this value, so write it exactly as it is meant';
  return found && `${JSON.stringify(text)} has ${found}, which would become part of the name; ${remedy}`;
}
