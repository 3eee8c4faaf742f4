/** zod, Valibot and ArkType, which are installed with the other libraries that people use. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { assertPackages } from '../../support/packages.js';
import { root } from '../../support/sources.js';

assertPackages('test/redis');
const { resolve } = createRequire(join(root, 'test/redis/'));
const load = (name: string) => import(pathToFileURL(resolve(name)).href);

export const { z } = await load('zod');
export const v = await load('valibot');
export const { type: ark } = await load('arktype');
