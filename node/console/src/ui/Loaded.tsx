/** Renders the loading, error and data states of an API call or stream. */
import type { ReactNode } from "react";
import { problemOf } from "../api/errors";
import type { Streamed } from "../api/streams";
import { t } from "../text/translate";
import { ErrorBox } from "./ErrorBox";

/** The answer of a call or a stream. After an error the last answer stays, and is marked as old. */
export function Loaded<T>({ from, children }: { from: Streamed<T>; children: (data: T) => ReactNode }): ReactNode {
  const hasData = from.data !== undefined;
  return (
    <>
      {from.error ? (
        <ErrorBox problem={problemOf(from.error)}>
          {hasData && <p>{t("What follows is the last known state.")}</p>}
        </ErrorBox>
      ) : (
        !hasData && (
          <p className="loading" role="status">
            {t("Loading…")}
          </p>
        )
      )}
      {from.data !== undefined && children(from.data)}
    </>
  );
}
