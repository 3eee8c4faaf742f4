/** Terminal colours. They never carry information that the text lacks. */

/** Parameters of SGR (ECMA-48 §8.3.117). The basic colours follow the theme of the terminal, light or dark. */
const codes = { bold: 1, dim: 2, red: 31, green: 32, yellow: 33, cyan: 36 } as const;

export type Style = keyof typeof codes;
export type Paint = (style: Style, text: string) => string;

export const coloured: Paint = (style, text) => (text === '' ? '' : `\x1b[${codes[style]}m${text}\x1b[0m`);
export const uncoloured: Paint = (_, text) => text;

/** Returns the `Paint` for a terminal: coloured, unless NO_COLOR is set or TERM is `dumb`. */
export const terminalPaint = (): Paint => (process.env.NO_COLOR || process.env.TERM === 'dumb' ? uncoloured : coloured);
