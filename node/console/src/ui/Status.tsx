/** Status badges and a progress bar. */
import type { ReactNode } from "react";
import { label, tone, type Names, type Tone } from "../text/labels";

export function Badge({ tone, children }: { tone: Tone; children: ReactNode }): ReactNode {
  return <span className={`badge ${tone}`}>{children}</span>;
}

/** A value of one of the API's enums. */
export function Status({ of, value }: { of: Names; value: number }): ReactNode {
  return <Badge tone={tone(of, value)}>{label(of, value)}</Badge>;
}

export function Progress({ name, done, total }: { name: string; done: bigint; total: bigint }): ReactNode {
  return <progress aria-label={name} value={Number(done)} max={Number(total > done ? total : done) || 1} />;
}
