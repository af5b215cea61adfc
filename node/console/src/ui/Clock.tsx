/** A running display of elapsed time. */
import { useEffect, useState, type ReactNode } from "react";
import { clockTime } from "../text/format";

/** The time since `sinceMs`. It runs on from the node's time `nowMs`, since the browser's clock may be wrong. */
export function Clock({ sinceMs, nowMs }: { sinceMs: bigint; nowMs: bigint }): ReactNode {
  const [tick, setTick] = useState({ from: nowMs, elapsedMs: 0 });
  useEffect(() => {
    const start = performance.now();
    const timer = setInterval(() => setTick({ from: nowMs, elapsedMs: performance.now() - start }), 1000);
    return () => clearInterval(timer);
  }, [nowMs]);
  return <span role="timer">{clockTime(Number(nowMs - sinceMs) + (tick.from === nowMs ? tick.elapsedMs : 0))}</span>;
}
