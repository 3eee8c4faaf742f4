/** A test imports this into a process (`node --import`), so that its wall clock begins at the Unix time `?ms=`. */
const real = Date.now;
const shiftMs = Number(new URL(import.meta.url).searchParams.get('ms')) - real();
Date.now = () => real() + shiftMs;
