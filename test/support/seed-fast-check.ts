/** Gives every property test a fixed seed, so that the gate is repeatable. The release check draws another. */
import fc from 'fast-check';

fc.configureGlobal({ seed: Number(process.env.FAST_CHECK_SEED ?? 1) });
