/** Language and theme: the user's choice, or else the browser's. */
import { useSyncExternalStore } from "react";

export interface Preferences {
  language: "en" | "zh";
  theme: "light" | "dark";
}

const listeners = new Set<() => void>();

function load(): Preferences {
  const language = localStorage.getItem("language") ?? navigator.language;
  const theme =
    localStorage.getItem("theme") ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light");
  const loaded: Preferences = {
    language: language.startsWith("zh") ? "zh" : "en",
    theme: theme === "dark" ? "dark" : "light",
  };
  document.documentElement.lang = loaded.language;
  document.documentElement.dataset.theme = loaded.theme;
  return loaded;
}

export let preferences: Preferences = load();

export function prefer<K extends keyof Preferences>(key: K, value: Preferences[K]): void {
  localStorage.setItem(key, value);
  preferences = load();
  listeners.forEach((listener) => listener());
}

function subscribe(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export function usePreferences(): Preferences {
  return useSyncExternalStore(subscribe, () => preferences);
}
