/** React hooks that poll and cache API calls. */
import { QueryClient, useQuery, type UseQueryResult } from "@tanstack/react-query";

export const queries = new QueryClient({
  // A node on this machine answers also while the browser has no network.
  defaultOptions: {
    queries: { retry: false, refetchOnWindowFocus: false, networkMode: "always" },
    mutations: { networkMode: "always" },
  },
});

/** Asks the cluster again and again, and after every action. */
export function usePolled<T>(key: unknown[], ask: () => Promise<T>, everyMs = 3000): UseQueryResult<T> {
  return useQuery({ queryKey: ["polled", ...key], queryFn: ask, refetchInterval: everyMs });
}

/** Asks once while it is shown, for calls that put load on a database. */
export function useOnce<T>(key: unknown[], ask: () => Promise<T>): UseQueryResult<T> {
  return useQuery({ queryKey: ["once", ...key], queryFn: ask, gcTime: 0 });
}

export async function collect<T>(stream: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of stream) all.push(item);
  return all;
}
