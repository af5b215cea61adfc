/** The one report of a spec or a project: precheck, preview and assessment, with each finding once. */
import { FindingSeverity, type Assessment } from "@api/assessment_pb";
import { PrecheckStatus, type PrecheckItem, type PreviewItem } from "@api/project_pb";
import type { ProjectSpec } from "@api/spec_pb";
import { useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import type { Streamed } from "../../api/streams";
import { plural, sentence } from "../../text/counts";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Code } from "../../ui/Code";
import { download } from "../../ui/download";
import { Card, Fold } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Badge } from "../../ui/Status";
import { Assess } from "./Assess";
import { notChecked, precheckRows, withPreview, type ReportRow } from "./findings";
import { FindingTable } from "./FindingTable";
import { Preview } from "./Preview";

const { BLOCKER, WARNING, NOT_CHECKED, NOTE } = FindingSeverity;

interface Props {
  spec?: ProjectSpec;
  /** The id of the spec's project, if that exists. */
  project?: string;
  precheck: Streamed<{ items: PrecheckItem[] }>;
  preview?: Streamed<PreviewItem[]>;
  /** Adds a key to `precheck.skip`. */
  skip: (key: string) => Promise<unknown>;
  actions?: ReactNode;
}

/** Green only if everything was checked and nothing was found. */
function Conclusion({ rows }: { rows: ReportRow[] }): ReactNode {
  const [blockers, warnings, unchecked] = [BLOCKER, WARNING, NOT_CHECKED].map(
    (wanted) => rows.filter(({ severity }) => severity === wanted).length,
  );
  const found = sentence(
    [blockers, "{0} blocker|{0} blockers"],
    [warnings, "{0} warning|{0} warnings"],
    [unchecked, "{0} not checked"],
  );
  return <p className={`notice ${blockers ? "bad" : found ? "warn" : "good"}`}>{found || t("All checks passed.")}</p>;
}

function Grants({ title, statements = [] }: { title: string; statements?: string[] }): ReactNode {
  return (
    statements.length > 0 && (
      <Fold title={title}>
        <Code text={statements.join("\n")} />
      </Fold>
    )
  );
}

export function Report({ spec, project, precheck, preview, skip, actions }: Props): ReactNode {
  const [assessment, setAssessment] = useState<Assessment>();
  const isAssessable = !spec?.kafka && !spec?.rocketmq;
  const items = precheck.data?.items ?? [];
  const prechecks = precheckRows(items);
  // An assessment repeats the precheck and the preview, so its findings replace theirs.
  const rows = assessment?.findings ?? [
    ...withPreview(
      prechecks.filter(({ severity }) => severity),
      preview?.data ?? [],
    ),
    ...(items.length === 0 ? [notChecked("PRECHECK", t("The precheck has not run yet."))] : []),
    ...(preview && !preview.data ? [notChecked("OBJECTS", t("The objects have not been previewed."))] : []),
    ...(isAssessable
      ? [notChecked("ASSESSMENT", t("The application's SQL, the values and the switchover are not assessed."))]
      : []),
  ];
  const notes = rows.filter(({ severity }) => severity === NOTE);
  const passed = prechecks.filter(
    ({ severity, key }) => !severity && !assessment?.findings.some((found) => found.key === key),
  );
  const skipButton = ({ key, severity }: ReportRow): ReactNode => {
    const isSkippable = items.some(
      (item) => item.key === key && item.skippable && item.status === PrecheckStatus.FAILED,
    );
    if (severity !== BLOCKER || !isSkippable) return null;
    if (spec?.precheck?.skip.includes(key)) return <Badge tone="warn">{t("Will be skipped")}</Badge>;
    return (
      <Action label={t("Skip")} done={t("{0} is skipped from the next precheck on.", key)} run={() => skip(key)}>
        <p>{t("The project may then run although {0} fails.", key)}</p>
      </Action>
    );
  };
  const html = assessment?.html;
  return (
    <Card
      title={t("Report")}
      actions={
        <>
          {html && (
            <Button onPress={() => download("assessment.html", new Blob([html], { type: "text/html" }))}>
              {t("Download the report")}
            </Button>
          )}
          {actions}
          {isAssessable && precheck.data && (
            <Assess spec={project ? undefined : spec} project={project} onResult={setAssessment} />
          )}
        </>
      }
    >
      <Loaded from={precheck}>
        {() => (
          <>
            <Conclusion rows={rows} />
            <FindingTable rows={rows.filter(({ severity }) => severity !== NOTE)} tools={skipButton} />
            {notes.length > 0 && (
              <Fold title={plural(notes.length, "{0} note|{0} notes")}>
                <FindingTable rows={notes} />
              </Fold>
            )}
            {passed.length > 0 && (
              <Fold title={t("Passed checks")}>
                <FindingTable rows={passed} />
              </Fold>
            )}
            {preview && <Loaded from={preview}>{(objects) => <Preview items={objects} />}</Loaded>}
            <Grants title={t("Grants at the source")} statements={assessment?.sourceGrants} />
            <Grants title={t("Grants at the destination")} statements={assessment?.destinationGrants} />
          </>
        )}
      </Loaded>
    </Card>
  );
}
