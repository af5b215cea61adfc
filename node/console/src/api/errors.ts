/** Extracts the error code and message from a failed API call. */
import { ConnectError } from "@connectrpc/connect";
import { t } from "../text/translate";

/** An error with its public code. The code is empty if the error did not come from a node. */
export interface Problem {
  code: string;
  message: string;
}

export function problemOf(error: unknown): Problem {
  if (!(error instanceof ConnectError))
    return { code: "", message: error instanceof Error ? error.message : String(error) };
  const code = error.metadata.get("oms-code") ?? "";
  return { code, message: code ? error.rawMessage : t("The node does not answer: {0}", error.rawMessage) };
}
