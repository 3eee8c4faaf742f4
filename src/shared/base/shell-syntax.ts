/** `docker run --env-file`, `--flag=~/x` and most configuration files pass on text that was written for a shell. */

/** Each pattern spares what names commonly contain, such as O'Brien, PROGRA~1, `trial #2` and the share `c$`. */
const shellSyntax = {
  'a quote': /["`]|(^|[/\\])'|'$/,
  'a variable': /\$[\w{(]|%[a-z_]{3,}%/i,
  'a leading ~': /^~/,
  'a comment': /\s#(?!\d)/,
  'white space at one end': /^\s|\s($|\/)/,
  'an escaped space': /\\ /,
};

/** Explains why a path or prefix is probably not what was meant. Undefined if a shell would have left it as it is. */
export function shellSyntaxIn(text: string, shown = text): string | undefined {
  const [found] = Object.entries(shellSyntax).find(([, pattern]) => pattern.test(text)) ?? [];
  const remedy = 'no shell has read this value, so write it exactly as it is meant';
  return found && `${JSON.stringify(shown)} has ${found}, which would become part of the name; ${remedy}`;
}

/** Like `shellSyntaxIn`, for the part of a path that would be created. The names of existing directories are meant. */
export function shellSyntaxInPath(path: string, exists: (path: string) => boolean): string | undefined {
  const ends = [...path.matchAll(/[/\\]|$/g)].map(({ index }) => index);
  const mistake = shellSyntaxIn(path.slice(ends.findLast((end) => end > 0 && exists(path.slice(0, end))) ?? 0), path);
  return mistake && `${mistake}, or create the directory first`;
}
