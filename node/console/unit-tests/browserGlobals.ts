/** Provides what `src/preferences.ts` reads when it is loaded. Import this before any module that translates. */
const stored: Record<string, string> = { language: "en", theme: "light" };

Object.defineProperty(globalThis, "localStorage", { value: { getItem: (key: string) => stored[key] } });
Object.defineProperty(globalThis, "document", { value: { documentElement: { dataset: {} } } });
