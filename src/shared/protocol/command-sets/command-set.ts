/** Tests for command names, in any case. The files beside this one have the sets, by the part that uses them. */

/** No name is longer, so a huge argument is never converted to lower case. */
const maxNameLength = 32;

/** Whether `arg` is this name, which is given in lower case. */
export const isNamed = (arg: string, name: string): boolean => arg.length === name.length && arg.toLowerCase() === name;

export class CommandSet {
  /** In lower case. */
  readonly names: ReadonlySet<string>;

  constructor(...names: readonly string[]) {
    this.names = new Set(names);
  }

  has(name: string): boolean {
    return name.length <= maxNameLength && this.names.has(name.toLowerCase());
  }
}
