/**
 * Turns system errors into `DiskError`s that name the action and the path, and distinguishes them from other errors.
 */
import { DiskError } from './env.js';

const codes: Record<string, DiskError['code']> = {
  ENOENT: 'missing',
  EEXIST: 'exists',
  ENOSPC: 'full',
  EDQUOT: 'full',
};

export function errno(error: unknown): string | undefined {
  return error instanceof Error && 'code' in error && typeof error.code === 'string' ? error.code : undefined;
}

export function diskError(action: string, path: string, error: unknown): DiskError {
  const reason = error instanceof Error ? error.message : String(error);
  return new DiskError(codes[errno(error) ?? ''] ?? 'io', `cannot ${action} ${path}: ${reason}`, { cause: error });
}

/** Makes a system call, and turns its error into a DiskError. */
export function withDiskError<T>(action: string, path: string, call: () => T): T {
  try {
    return call();
  } catch (error) {
    throw diskError(action, path, error);
  }
}

/** Runs `work` and returns its DiskError, if any. Other errors are rethrown. */
export function catchDiskError(work: () => void): DiskError | undefined {
  try {
    work();
    return undefined;
  } catch (error) {
    if (error instanceof DiskError) return error;
    throw error;
  }
}
