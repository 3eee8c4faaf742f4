/** Finds the keys for S3: in the environment, or else as the AWS SDK does, which is an optional peer dependency. */
import { CliError } from '../../terminal/report.js';
import { type Credentials, loadOptional } from '../optional.js';

export type { Credentials };

const setKeys = 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';

/** Call the result for each request, because the keys of a role expire. */
export async function credentialSource(env: NodeJS.ProcessEnv): Promise<() => Promise<Credentials>> {
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = env;
  if (accessKeyId && secretAccessKey)
    return async () => ({ accessKeyId, secretAccessKey, sessionToken: env.AWS_SESSION_TOKEN || undefined });
  if (accessKeyId || secretAccessKey) throw new CliError(`S3 has only one of its two keys; ${setKeys}`, 2);
  const { defaultProvider } = await loadOptional('@aws-sdk/credential-provider-node').catch(() => {
    const install = 'npm install @aws-sdk/credential-provider-node';
    throw new CliError(`S3 needs keys: ${setKeys}. For a role or a profile, run beside this package: ${install}`, 2);
  });
  const provider = defaultProvider();
  return () =>
    provider().catch(({ message }: Error) => {
      throw new Error(`found no keys for S3 (${message}); ${setKeys}, or AWS_PROFILE`);
    });
}
