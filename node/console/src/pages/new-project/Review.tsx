/** The project wizard's last step: shows the report, then creates and starts the project. */
import { PrecheckStatus } from "@api/project_pb";
import { PrecheckOptionsSchema } from "@api/spec_pb";
import { create } from "@bufbuild/protobuf";
import { useMemo, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { useLocation } from "wouter";
import { projects } from "../../api/clients";
import { collect, useOnce } from "../../api/queries";
import { specYaml } from "../../api/specYaml";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Code } from "../../ui/Code";
import { Fold } from "../../ui/Layout";
import { Report } from "../report/Report";
import { forgetDraft, type Draft } from "./draft";

export function Review({ spec, edit }: Draft): ReactNode {
  const [, go] = useLocation();
  const yaml = useMemo(() => specYaml(spec), [spec]);
  const checked = useOnce(["validate", yaml], () => projects.validateProject({ spec }));
  const preview = useOnce(["preview", yaml], () => collect(projects.previewProject({ spec })));
  const passes = checked.isSuccess && checked.data.items.every((item) => item.status !== PrecheckStatus.FAILED);
  const store = async (starts: boolean): Promise<void> => {
    const { id } = await projects.createProject({ spec });
    forgetDraft();
    // The project exists now. If it did not start, its page offers that again and shows the refusal.
    await (starts ? projects.startProject({ project: id }) : Promise.resolve()).finally(() => go(`/projects/${id}`));
  };
  const skip = async (key: string): Promise<void> =>
    edit((spec) => (spec.precheck ??= create(PrecheckOptionsSchema)).skip.push(key));
  return (
    <>
      {/* A new precheck discards the assessment, which is older. */}
      <Report
        key={checked.dataUpdatedAt}
        spec={spec}
        precheck={checked}
        preview={preview}
        skip={skip}
        actions={
          <Button
            data-busy={checked.isFetching}
            onPress={() => void Promise.all([checked.refetch(), preview.refetch()])}
          >
            {t("Check again")}
          </Button>
        }
      />
      <section className="card" aria-label={t("The project as YAML")}>
        <Fold title={t("The project as YAML")}>
          <Code text={yaml} />
        </Fold>
      </section>
      <div className="actions">
        {checked.isSuccess && !passes && <span className="muted">{t("Fix what has failed, then check again.")}</span>}
        <Action label={t("Save without starting")} run={() => store(false)} />
        {passes && <Action primary label={t("Create and start")} run={() => store(true)} />}
      </div>
    </>
  );
}
