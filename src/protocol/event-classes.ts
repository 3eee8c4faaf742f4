/** The letters of the setting `notify-keyspace-events`. */

/** What `A` stands for, in the order in which Redis shows them. `d` is for modules, so it has no events here. */
const allClasses = 'g$lshzxetd';

export const unknownClassIn = (text: string): string | undefined =>
  [...text].find((letter) => !`${allClasses}AKE`.includes(letter));

/** The setting as the cluster keeps it: in Redis' order, and with `A` spelled out. */
export function eventClassesIn(text: string): string {
  const letters = text.replace('A', allClasses);
  return [...`${allClasses}KE`].filter((letter) => letters.includes(letter)).join('');
}

/** A kept setting as CONFIG GET shows it. */
export const shownClasses = (classes: string): string => classes.replace(allClasses, 'A');

/** The classes of a kept setting that make events: none without a kind of channel. */
export const activeClassesIn = (classes: string): string => (/[KE]/.test(classes) ? classes.replace(/[dKE]/g, '') : '');

/** Those of them whose events come from commands. */
export const writeClassesIn = (classes: string): string => activeClassesIn(classes).replace(/[xe]/g, '');

/** Whether a setting has letters that data version 10 lacks. */
export const hasNewerClass = (classes: string): boolean => /[^xeKE]/.test(classes);
