/** A React hook that subscribes to a server stream and reconnects when it ends. */
import { useEffect, useState, useSyncExternalStore } from "react";

export interface Streamed<T> {
  data?: T;
  error?: unknown;
}

const RECONNECT_MS = 2000;

function onVisibility(listener: () => void): () => void {
  document.addEventListener("visibilitychange", listener);
  return () => document.removeEventListener("visibilitychange", listener);
}

/**
 * The last message of a stream, which is opened again whenever it ends. `open` must keep its identity between renderings.
 * Hidden tabs close their streams: without TLS, all tabs share six connections to a node.
 */
export function useStream<T>(open: (signal: AbortSignal) => AsyncIterable<T>): Streamed<T> {
  const [state, setState] = useState<Streamed<T> & { of?: unknown }>({});
  const isHidden = useSyncExternalStore(onVisibility, () => document.hidden);
  useEffect(() => {
    if (isHidden) return;
    const stop = new AbortController();
    const follow = async (): Promise<void> => {
      while (!stop.signal.aborted) {
        try {
          for await (const data of open(stop.signal)) setState({ data, of: open });
        } catch (error) {
          if (!stop.signal.aborted)
            setState((last) => ({ data: last.of === open ? last.data : undefined, error, of: open }));
        }
        await new Promise((wake) => setTimeout(wake, RECONNECT_MS));
      }
    };
    void follow();
    return () => stop.abort();
  }, [open, isHidden]);
  return state.of === open ? state : {};
}
