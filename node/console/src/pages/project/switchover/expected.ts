/** The write stop that the dry run expected. The cluster does not store it, so it is kept for the browser's tab. */

export function rememberExpected(project: string, number: number, ms: bigint): void {
  sessionStorage.setItem(`expected ${project} ${number}`, String(ms));
}

export function expectedMs(project: string, number: number): number | undefined {
  const kept = sessionStorage.getItem(`expected ${project} ${number}`);
  return kept === null ? undefined : Number(kept);
}
