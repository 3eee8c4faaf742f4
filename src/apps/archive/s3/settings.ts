/** Reads the AWS_* environment variables. Values are trimmed, as they often come from a file with a newline or BOM. */
import { CliError } from '../../terminal/report.js';

/**
 * Trims a value for an HTTP header. If it has invalid characters, throws an error that shows only `name`; the error
 * from `fetch` would reveal the value.
 */
export function headerValue(name: string, given: string | undefined): string | undefined {
  const value = given?.trim() || undefined;
  if (value !== undefined && /[^ -~]/.test(value))
    throw new CliError(`${name} has a line break or another character that is not printable ASCII; set it again`, 2);
  return value;
}

export const regionIn = (env: NodeJS.ProcessEnv): string =>
  headerValue('AWS_REGION', env.AWS_REGION) ?? headerValue('AWS_DEFAULT_REGION', env.AWS_DEFAULT_REGION) ?? 'us-east-1';

/**
 * The bucket's URL, ending in `/`. Uses path style for custom endpoints, and for bucket names that Amazon's wildcard
 * certificate does not cover.
 */
export function bucketUrl(bucket: string, env: NodeJS.ProcessEnv): string {
  const name = env.AWS_ENDPOINT_URL_S3?.trim() ? 'AWS_ENDPOINT_URL_S3' : 'AWS_ENDPOINT_URL';
  const endpoint = env[name]?.trim();
  if (endpoint) {
    if (!/^https?:\/\/[^@?#\s]+$/i.test(endpoint) || !URL.canParse(endpoint))
      throw new CliError(`${name} must be like https://HOST or http://HOST:PORT`, 2);
    return `${endpoint.replace(/\/+$/, '')}/${bucket}/`;
  }
  const region = regionIn(env);
  if (!/^[a-z\d-]+$/.test(region)) throw new CliError('AWS_REGION must be like eu-west-1', 2);
  const host = `s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`;
  return /^[a-z\d-]+$/.test(bucket) ? `https://${bucket}.${host}/` : `https://${host}/${bucket}/`;
}
