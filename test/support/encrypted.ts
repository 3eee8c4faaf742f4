/**
 * Gives the nodes and clients of a test TLS, by the environment variables that the program reads. The project
 * `tls` (vitest.config.ts) runs this before each of its files.
 */
import { useTls } from '../../src/client/tls.js';
import { authority, certificateOf, filesOf } from './certificates.js';

const own = await certificateOf(authority, { names: ['127.0.0.1', 'localhost'] });
const { cert, key, ca } = filesOf(authority, own);
useTls({ ca: authority.cert });
Object.assign(process.env, { DISTRIBUTED_TLS_CERT: cert, DISTRIBUTED_TLS_KEY: key, DISTRIBUTED_TLS_CA: ca });
