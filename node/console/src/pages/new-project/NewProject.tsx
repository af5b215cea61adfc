/** The project wizard: its steps and the navigation between them. */
import type { ReactNode } from "react";
import { Link } from "wouter";
import { t } from "../../text/translate";
import { Empty, Page, Tabs } from "../../ui/Layout";
import { useDraft } from "./draft";
import { Ends } from "./Ends";
import { Options } from "./Options";
import { Review } from "./Review";
import { hasSelection } from "./selection";
import { SelectObjects } from "./SelectObjects";

export default function NewProject({ step }: { step: string }): ReactNode {
  const draft = useDraft();
  const { name, source, destination, steps } = draft.spec;
  // To the API no step means all of them, which is not what unticking them all says.
  const hasSteps = steps?.schema || steps?.full || steps?.incremental || steps?.verification;
  const forEnds =
    name && source && destination && hasSteps
      ? ""
      : t("First give a name, a source, a destination and at least one step.");
  const forObjects = forEnds || (hasSelection(draft.spec) ? "" : t("First select at least one table."));
  const pages = [
    { path: "ends", name: t("Source and destination"), missing: "", content: <Ends {...draft} /> },
    { path: "objects", name: t("Objects"), missing: forEnds, content: <SelectObjects {...draft} /> },
    { path: "options", name: t("Options"), missing: forObjects, content: <Options {...draft} /> },
    { path: "review", name: t("Review"), missing: forObjects, content: <Review {...draft} /> },
  ];
  const at = pages.findIndex((page) => page.path === step);
  const [page, next] = [pages[at], pages[at + 1]];
  return (
    <Page title={t("New project")}>
      <Tabs label={t("New project")} tabs={pages.map(({ path, name }, at) => [`/new/${path}`, `${at + 1}. ${name}`])} />
      {page?.missing === "" ? (
        page.content
      ) : (
        <Empty>{page?.missing ?? t("The console has no page at this address.")}</Empty>
      )}
      {page?.missing === "" && next && (
        <div className="actions">
          {next.missing ? (
            <span className="muted">{next.missing}</span>
          ) : (
            <Link className="button primary" href={`/new/${next.path}`}>
              {t("Continue")}
            </Link>
          )}
        </div>
      )}
    </Page>
  );
}
