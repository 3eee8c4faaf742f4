/**
 * Makes `instanceof` accept this class's errors from any copy of the package. A bundler may include several copies, as
 * Next.js does for routes and pages, while the application shares one client between them.
 */
export function recognizeAcrossCopies(errorClass: { readonly prototype: Error }, name: string): void {
  const brand = Symbol.for(`distributed.${name}`);
  Object.defineProperty(errorClass.prototype, brand, { value: true });
  Object.defineProperty(errorClass, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // A subclass inherits this method, and must not accept every error of its base class.
      return this === errorClass ? brand in Object(value) : Function.prototype[Symbol.hasInstance].call(this, value);
    },
  });
}
