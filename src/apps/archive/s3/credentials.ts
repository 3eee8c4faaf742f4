/** Finds S3 credentials in the environment, or else through the AWS SDK (an optional peer dependency). */
import { CliError } from '../../terminal/report.js';
import { type Credentials, loadOptional } from '../optional.js';
import { headerValue } from './settings.js';

export type { Credentials };

export interface CredentialSource {
  /** Returns the current credentials. Call it for each request, because a role's credentials expire. */
  current(): Promise<Credentials>;
  /** Reloads the keys after a rejection, and returns whether they changed. Absent if the keys are fixed. */
  renew?(rejected: Credentials): Promise<boolean>;
}

const setKeysAdvice = 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';

export async function credentialSource(env: NodeJS.ProcessEnv): Promise<CredentialSource> {
  const accessKeyId = headerValue('AWS_ACCESS_KEY_ID', env.AWS_ACCESS_KEY_ID);
  // The secret needs no `headerValue` check: it is never sent, and some servers allow any character in it.
  const secretAccessKey = env.AWS_SECRET_ACCESS_KEY?.trim();
  if (accessKeyId && secretAccessKey) {
    const sessionToken = headerValue('AWS_SESSION_TOKEN', env.AWS_SESSION_TOKEN);
    return { current: async () => ({ accessKeyId, secretAccessKey, sessionToken }) };
  }
  if (accessKeyId || secretAccessKey) throw new CliError(`S3 has only one of its two keys; ${setKeysAdvice}`, 2);
  const { defaultProvider } = await loadOptional('@aws-sdk/credential-provider-node').catch(() => {
    const install = 'npm install @aws-sdk/credential-provider-node';
    throw new CliError(
      `S3 needs keys: ${setKeysAdvice}. For a role or a profile, run beside this package: ${install}`,
      2,
    );
  });
  return new SdkSource(() => defaultProvider({ ignoreCache: true }));
}

type Provider = () => Promise<Credentials>;

/** Credentials from the AWS SDK. Renewal creates a new provider, as a provider caches keys from a file for ever. */
class SdkSource implements CredentialSource {
  readonly #makeProvider: () => Provider;
  #provider: Provider;
  #renewing: Promise<void> | undefined;

  constructor(makeProvider: () => Provider) {
    this.#makeProvider = makeProvider;
    this.#provider = makeProvider();
  }

  async current(): Promise<Credentials> {
    const credentials = await this.#provider().catch(({ message }: Error) => {
      throw new Error(
        `found no keys for S3 (${message}); ${setKeysAdvice}, or AWS_PROFILE to a profile in a UTF-8 file`,
      );
    });
    return {
      accessKeyId: headerValue('the access key id of the AWS profile or role', credentials.accessKeyId) ?? '',
      secretAccessKey: credentials.secretAccessKey.trim(),
      sessionToken: headerValue('the session token of the AWS profile or role', credentials.sessionToken),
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

  /** Switches to a new provider, unless that fails (e.g. on a half-written file). The next rejection tries again. */
  async #replaceProvider(): Promise<void> {
    const provider = this.#makeProvider();
    if (await provider().catch(() => undefined)) this.#provider = provider;
  }
}
