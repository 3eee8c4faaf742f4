/**
 * An empty environment variable counts as unset, because templates and shells make one from every missing value. For
 * TLS and logins, that value may be missing by mistake, so these settings are not dropped without a warning.
 */

/** The client's certificate and CA. A node has these too. */
export const tlsVariables = ['DISTRIBUTED_TLS_CA', 'DISTRIBUTED_TLS_CERT', 'DISTRIBUTED_TLS_KEY'] as const;
export const loginVariables = ['DISTRIBUTED_USER', 'DISTRIBUTED_PASSWORD', 'DISTRIBUTED_TOKEN'] as const;

/** Returns a warning if any of the settings `names` is empty. `consequence` says what the program does without them. */
export function emptySettingsWarning(
  settings: Readonly<Record<string, string | undefined>>,
  names: readonly string[],
  consequence: string,
): string | undefined {
  const emptyNames = names.filter((name) => settings[name]?.trim() === '');
  if (emptyNames.length === 0) return undefined;
  const [verb, pronoun] = emptyNames.length === 1 ? ['is', 'it'] : ['are', 'them'];
  return `${emptyNames.join(', ')} ${verb} empty, so ${consequence}; if that is intended, leave ${pronoun} unset`;
}
