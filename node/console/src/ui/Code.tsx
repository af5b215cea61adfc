/** A block of code with a copy button. */
import { useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { t } from "../text/translate";

/** Text to copy. */
export function Code({ text }: { text: string }): ReactNode {
  const [copied, setCopied] = useState<string>();
  return (
    <div className="code">
      <pre tabIndex={0}>{text}</pre>
      {/* Browsers give other pages no clipboard. */}
      {isSecureContext && (
        <Button onPress={() => void navigator.clipboard.writeText(text).then(() => setCopied(text))}>
          {copied === text ? t("Copied") : t("Copy")}
        </Button>
      )}
    </div>
  );
}

/** SQL statements with one semicolon each. */
export function script(statements: string[]): string {
  return statements.map((statement) => `${statement.trim().replace(/;$/, "")};`).join("\n");
}
