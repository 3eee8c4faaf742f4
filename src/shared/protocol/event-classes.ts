/** The letters of the setting `notify-keyspace-events`. */

/** What `A` stands for, in the order in which Redis shows them. `d` is for modules, so it has no events here. */
const allClasses = 'g$lshzxetd';

export const unknownClassIn = (text: string): string | undefined =>
  [...text].find((letter) => !`${allClasses}AKE`.includes(letter));

/** Normalizes the setting for storage: letters in Redis' order, with `A` expanded. */
export function eventClassesIn(text: string): string {
  const letters = text.replace('A', allClasses);
  return [...`${allClasses}KE`].filter((letter) => letters.includes(letter)).join('');
}

/** Formats the stored setting for CONFIG GET. */
export const shownClasses = (classes: string): string => classes.replace(allClasses, 'A');

/** The event classes that a stored setting enables. There are none unless it includes `K` or `E`. */
export const activeClassesIn = (classes: string): string => (/[KE]/.test(classes) ? classes.replace(/[dKE]/g, '') : '');

/** The enabled classes whose events come from commands, rather than from expiry or eviction. */
export const writeClassesIn = (classes: string): string => activeClassesIn(classes).replace(/[xe]/g, '');
