import { useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { operations } from "../api/clients";
import type { Problem } from "../api/errors";
import { t } from "../text/translate";

/** An error with the advice of its code. The children are its ways out. */
export function ErrorBox({
  problem: { code, message },
  children,
}: {
  problem: Problem;
  children?: ReactNode;
}): ReactNode {
  const { data } = useQuery({
    queryKey: ["explanation", code],
    queryFn: () => operations.getErrorExplanation({ code }),
    enabled: code !== "",
    staleTime: Infinity,
  });
  return (
    <div className="notice bad" role="alert">
      <p className="lines">
        <code>{code}</code> <strong>{message}</strong>
      </p>
      {data && (
        <p>
          {data.cause} <b>{t("What to do:")}</b>{" "}
          {data.action.split("`").map((part, at) => (at % 2 ? <code key={at}>{part}</code> : part))}
        </p>
      )}
      {children}
    </div>
  );
}
