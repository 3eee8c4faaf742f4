/** Finds the classes of the application's express-session, which this package does not import. */
import Module from 'node:module';

/** The fields that express-session keeps on a request. */
export interface SessionRequest {
  sessionID: string;
  session: { readonly cookie: object };
}

/** For cookies only the prototype is always available, because it has no `constructor`. */
export interface ExpressClasses {
  readonly Session: new (request: object, data: object) => SessionRequest['session'];
  readonly cookiePrototype: object;
}

interface LoadedModule {
  readonly exports: { readonly Session: ExpressClasses['Session']; readonly Cookie?: { readonly prototype: object } };
}

/** Returns undefined if express-session is part of a bundle, or is loaded in several versions. */
export function loadedClasses(): ExpressClasses | undefined {
  // This is `require.cache`. Bundlers rewrite that expression, and also `createRequire`.
  const cache: Record<string, LoadedModule> = Reflect.get(Module, '_cache') ?? {};
  const paths = Object.keys(cache).filter((path) => /[\\/]express-session[\\/]index\.js$/.test(path));
  const library = paths.length === 1 ? cache[paths[0]!]!.exports : undefined;
  return library?.Cookie && { Session: library.Session, cookiePrototype: library.Cookie.prototype };
}

/** Generates a throwaway session, which runs the application's `genid` and `cookie`. The request keeps its id. */
export function generatedClasses(request: SessionRequest, generate: (request: object) => void): ExpressClasses {
  const { sessionID } = request;
  try {
    generate(request);
  } finally {
    request.sessionID = sessionID;
  }
  const { constructor: Session, cookie } = request.session;
  return { Session, cookiePrototype: Object.getPrototypeOf(cookie) } as ExpressClasses;
}
