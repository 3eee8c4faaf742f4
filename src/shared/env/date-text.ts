/** A time in milliseconds since the Unix epoch, as ISO 8601 text. */
export const dateText = (ms: number): string => new Date(ms).toISOString();
