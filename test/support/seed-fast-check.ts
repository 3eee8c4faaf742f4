/** Gives every property test a fixed seed, so that the gate is repeatable. `.ci/full` draws and records another one. */
import fc from 'fast-check';

fc.configureGlobal({ seed: Number(process.env.FAST_CHECK_SEED ?? 1) });
