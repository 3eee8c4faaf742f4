/**
 * Gives the nodes and clients of a test TLS, by the environment variables that the program reads. The project
 * `tls` (vitest.config.ts) runs this before each of its files.
 */
import { useTls } from '../../src/client/tls.js';
import { certificateOf, filesOf, issuer } from './certificates.js';

const own = await certificateOf(issuer, { names: ['127.0.0.1', 'localhost'] });
const { cert, key, ca } = filesOf(issuer, own);
useTls({ ca: issuer.cert });
Object.assign(process.env, { DISTRIBUTED_TLS_CERT: cert, DISTRIBUTED_TLS_KEY: key, DISTRIBUTED_TLS_CA: ca });
