/** Finds the keys for S3: in the environment, or else as the AWS SDK does, which is an optional peer dependency. */
import { CliError } from '../../terminal/report.js';
import { type Credentials, loadOptional } from '../optional.js';
import { headerValue } from './settings.js';

export type { Credentials };

export interface CredentialSource {
  /** Call it for each request, because the keys of a role expire. */
  current(): Promise<Credentials>;
  /** Reloads the keys after a rejection, and returns whether they changed. Absent if the keys are fixed. */
  renew?(rejected: Credentials): Promise<boolean>;
}

const setKeys = 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';

export async function credentialSource(env: NodeJS.ProcessEnv): Promise<CredentialSource> {
  const accessKeyId = headerValue('AWS_ACCESS_KEY_ID', env.AWS_ACCESS_KEY_ID);
  // The secret goes into no header, and a compatible server may allow any character in it.
  const secretAccessKey = env.AWS_SECRET_ACCESS_KEY?.trim();
  if (accessKeyId && secretAccessKey) {
    const sessionToken = headerValue('AWS_SESSION_TOKEN', env.AWS_SESSION_TOKEN);
    return { current: async () => ({ accessKeyId, secretAccessKey, sessionToken }) };
  }
  if (accessKeyId || secretAccessKey) throw new CliError(`S3 has only one of its two keys; ${setKeys}`, 2);
  const { defaultProvider } = await loadOptional('@aws-sdk/credential-provider-node').catch(() => {
    const install = 'npm install @aws-sdk/credential-provider-node';
    throw new CliError(`S3 needs keys: ${setKeys}. For a role or a profile, run beside this package: ${install}`, 2);
  });
  return new SdkSource(() => defaultProvider({ ignoreCache: true }));
}

type Provider = () => Promise<Credentials>;

/** Renews by creating a new SDK provider, because a provider caches non-expiring keys (from a file) for ever. */
class SdkSource implements CredentialSource {
  readonly #makeProvider: () => Provider;
  #provider: Provider;
  #renewing: Promise<void> | undefined;

  constructor(makeProvider: () => Provider) {
    this.#makeProvider = makeProvider;
    this.#provider = makeProvider();
  }

  async current(): Promise<Credentials> {
    const found = await this.#provider().catch(({ message }: Error) => {
      throw new Error(`found no keys for S3 (${message}); ${setKeys}, or AWS_PROFILE to a profile in a UTF-8 file`);
    });
    return {
      accessKeyId: headerValue('the access key id of the AWS profile or role', found.accessKeyId) ?? '',
      secretAccessKey: found.secretAccessKey.trim(),
      sessionToken: headerValue('the session token of the AWS profile or role', found.sessionToken),
    };
  }

  async renew(rejected: Credentials): Promise<boolean> {
    const hasChanged = async () => JSON.stringify(await this.current()) !== JSON.stringify(rejected);
    if (await hasChanged()) return true;
    this.#renewing ??= this.#replaceProvider().finally(() => {
      this.#renewing = undefined;
    });
    await this.#renewing;
    return await hasChanged();
  }

  /** Keeps the old provider if the new one fails, e.g. on a half-written file. The next rejection tries again. */
  async #replaceProvider(): Promise<void> {
    const provider = this.#makeProvider();
    if (await provider().catch(() => undefined)) this.#provider = provider;
  }
}
