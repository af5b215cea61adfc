/** The root component: shows the login form or the application, depending on the session. */
import { Code, ConnectError } from "@connectrpc/connect";
import { useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { I18nProvider } from "react-aria-components";
import { access } from "./api/clients";
import { Identity } from "./api/identity";
import { Login } from "./pages/Login";
import { usePreferences } from "./preferences";
import { Shell } from "./Shell";
import { Loaded } from "./ui/Loaded";

/** Asking who the user is also tells whether the node answers and whether the login has ended. */
export function App(): ReactNode {
  // A new language renders every page again without remounting it, so forms keep their input and no call is repeated.
  const { language } = usePreferences();
  const identity = useQuery({
    queryKey: ["polled", "identity"],
    refetchInterval: 3000,
    queryFn: () =>
      access.getIdentity({}, { timeoutMs: 8000 }).catch((error: unknown) => {
        if (ConnectError.from(error).code === Code.Unauthenticated) return null;
        throw error;
      }),
  });
  return (
    <I18nProvider locale={language}>
      {identity.data ? (
        <Identity value={identity.data}>
          <Shell user={identity.data} lostAt={identity.error ? identity.dataUpdatedAt : undefined} />
        </Identity>
      ) : (
        <main className="alone">
          <Loaded from={identity}>{() => <Login />}</Loaded>
        </main>
      )}
    </I18nProvider>
  );
}
