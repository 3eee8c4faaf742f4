/** The parts of an object that a test provides. The code under test uses no others. */
type Parts<T> = T extends (...args: infer A) => infer R
  ? (...args: A) => Parts<R>
  : T extends Promise<unknown>
    ? T
    : T extends object
      ? { readonly [K in keyof T]?: Parts<T[K]> }
      : T;

/** Stands for a whole object, such as the node, before the part of it that a test is about. */
export function fake<T>(parts: NoInfer<Parts<T>>): T {
  return parts as T;
}
