/** Counts the password checks of a node (`node --import`), and answers each process message with their number. */
import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';

const { scrypt } = crypto;
let checks = 0;
crypto.scrypt = (...args) => {
  checks++;
  scrypt(...args);
};
syncBuiltinESMExports();
process.on('message', () => process.send(checks));
process.channel?.unref();
