/** Transient status messages about the user's actions. */
import { useSyncExternalStore, type ReactNode } from "react";

type Phase = "pending" | "done" | "failed";

interface Notification {
  id: number;
  phase: Phase;
  text: string;
}

const SHOWN_MS = { done: 5000, failed: 15_000 };
const MOST = 3;

const listeners = new Set<() => void>();
let shown: Notification[] = [];
let lastId = 0;

function show(notifications: Notification[]): void {
  shown = notifications;
  listeners.forEach((listener) => listener());
}

function subscribe(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

/** Shows a status message, and returns the function that removes it. Only a pending one does not go by itself. */
export function notify(phase: Phase, text: string): () => void {
  const id = ++lastId;
  const remove = (): void => show(shown.filter((other) => other.id !== id));
  show([...shown, { id, phase, text }].slice(-MOST));
  if (phase !== "pending") setTimeout(remove, SHOWN_MS[phase]);
  return remove;
}

/** The status messages of actions. They outlive the button, which its action often removes. */
export function Notifications(): ReactNode {
  return (
    <div className="notifications" role="status" aria-atomic={false}>
      {useSyncExternalStore(subscribe, () => shown).map(({ id, phase, text }) => (
        <p key={id} data-phase={phase}>
          {text}
        </p>
      ))}
    </div>
  );
}
