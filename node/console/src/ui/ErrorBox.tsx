/** Displays an API error with its code, advice and technical details. */
import type { FailureFields, FailureReport } from "@api/health_pb";
import { useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { useRoute } from "wouter";
import { operations } from "../api/clients";
import type { Problem } from "../api/errors";
import { usePreferences } from "../preferences";
import { t } from "../text/translate";

/** The catalogue's advice for this code is about tokens and the command line's login. */
const UNAUTHENTICATED = "OMS-API-0012";

/** A command of omsnode, or one of its flags, in backticks. */
const COMMAND = /`(omsnode |project |switchover |--)/;

/**
 * An error as the server renders it: one sentence, its fields and the advice, with the rest folded.
 * The children are its ways out. Advice that names shell commands is left out beside them, and folded otherwise.
 */
export function ErrorBox({
  problem: { code, message, fields },
  report: given,
  hasActions,
  children,
}: {
  problem: Problem & { fields?: FailureFields | undefined };
  report?: FailureReport | undefined;
  /** The node has computed actions, which replace the code's fixed advice. */
  hasActions?: boolean;
  children?: ReactNode;
}): ReactNode {
  const { language } = usePreferences();
  const [, route] = useRoute<{ id: string }>("/projects/:id/:view?");
  const request = { code, error: { code, message, fields: fields ?? given?.fields }, project: route?.id ?? "" };
  const { data } = useQuery({
    queryKey: ["explanation", request],
    queryFn: () => operations.getErrorExplanation(request),
    enabled: code !== "" && code !== UNAUTHENTICATED,
    staleTime: Infinity,
  });
  const report = given ?? data?.report;
  const fallback = code === UNAUTHENTICATED && language === "zh" ? `${t("Authentication failed:")}${message}` : message;
  const action = hasActions ? "" : (language === "zh" && data?.actionZh) || data?.action || "";
  const sentences = action.split(/(?<=\. |。)/);
  const advice = sentences.filter((sentence) => !COMMAND.test(sentence)).join("");
  const hasCommands = !children && advice !== action;
  const cause = language === "en" ? data?.cause : "";
  return (
    <div className="notice failure" role="alert">
      <p className="lines">
        <strong>{report?.sentence?.[language] || fallback}</strong>
      </p>
      <Facts code={code} fields={report?.fields} />
      {advice && (
        <p>
          <b>{t("What to do:")}</b> {withCode(advice)}
        </p>
      )}
      {children}
      {(report?.detail || cause || hasCommands) && (
        <details>
          <summary>{t("Technical details")}</summary>
          {cause && <p>{withCode(cause)}</p>}
          {report?.detail && <p className="lines">{report.detail}</p>}
          {hasCommands && <p>{withCode(action)}</p>}
        </details>
      )}
    </div>
  );
}

/** The short fields, each with its label. The position is long, and the sentence has it. */
function Facts({ code, fields }: { code: string; fields: FailureFields | undefined }): ReactNode {
  const facts = [
    [t("Table"), fields?.table && `${fields.database}.${fields.table}`],
    [t("Column"), fields?.column],
    [t(fields?.end === "source" ? "Source's error" : "Destination's error"), fields?.end && fields.serverCode],
    [t("Error code"), code],
  ].filter(([, value]) => value);
  if (facts.length === 0) return null;
  return (
    <dl>
      {facts.map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

function withCode(text: string): ReactNode {
  return text.split("`").map((part, at) => (at % 2 ? <code key={at}>{part}</code> : part));
}
