/**
 * Checks a list that one client appends to and pops from the front. It keeps every state that the outcomes so far
 * allow. They are reported in the order of the calls; a call with an unknown outcome happens in its place, or never.
 */
import { Violation } from './violation.js';

type List = readonly number[];

export class ElementChecker {
  #states: readonly List[] = [[]];

  /** Each push of unknown outcome doubles the states, so the workload only pops while this is true. */
  get hasManyStates(): boolean {
    return this.#states.length > 64;
  }

  pushed(element: number, length: number): void {
    this.#step(`a push of ${element} returned ${length}`, (list) =>
      list.length + 1 === length ? [[...list, element]] : [],
    );
  }

  popped(element: number | undefined): void {
    this.#step(`a pop returned ${element}`, (list) => (list[0] === element ? [list.slice(1)] : []));
  }

  mayHavePushed(element: number): void {
    this.#step('a push was rejected', (list) => [list, [...list, element]]);
  }

  mayHavePopped(): void {
    this.#step('a pop was rejected', (list) => [list, list.slice(1)]);
  }

  remaining(elements: List): void {
    this.#step(`the last read shows [${elements}]`, (list) => (String(list) === String(elements) ? [list] : []));
  }

  #step(event: string, successors: (list: List) => List[]): void {
    const next = new Map(this.#states.flatMap(successors).map((list) => [String(list), list]));
    if (next.size === 0)
      throw new Violation('pushes and pops', `the list was [${this.#states.slice(0, 8).join('] or [')}], but ${event}`);
    this.#states = [...next.values()];
  }
}
