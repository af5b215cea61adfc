/** The project wizard's last step: runs the precheck and the preview, then creates and starts the project. */
import { PrecheckStatus } from "@api/project_pb";
import { PrecheckOptionsSchema } from "@api/spec_pb";
import { create } from "@bufbuild/protobuf";
import { useMemo, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { useLocation } from "wouter";
import { projects } from "../../api/clients";
import { collect, useOnce } from "../../api/queries";
import { specYaml } from "../../api/specYaml";
import { count } from "../../text/format";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Code } from "../../ui/Code";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Assessment } from "../project/Assessment";
import { ConversionTotals } from "../project/Conversions";
import { PrecheckTable } from "../project/Prechecks";
import { forgetDraft, type Draft } from "./draft";
import { Preview } from "./Preview";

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
      <Card
        title={t("Precheck")}
        actions={
          <Button
            data-busy={checked.isFetching}
            onPress={() => void Promise.all([checked.refetch(), preview.refetch()])}
          >
            {t("Check again")}
          </Button>
        }
      >
        <Loaded from={checked}>
          {({ items, tables, views }) => {
            const passed = items.filter((item) => item.status === PrecheckStatus.PASSED);
            return (
              <>
                <p className={passes ? "notice good" : "notice bad"}>
                  {passes
                    ? t("Ready to start. Tables: {0}, views: {1}.", count(tables), count(views))
                    : t("Fix what has failed, then check again.")}
                </p>
                {passed.length < items.length && (
                  <PrecheckTable items={items.filter((item) => !passed.includes(item))} skip={skip} />
                )}
                <details>
                  <summary>
                    {t("Passed")}: {passed.length}
                  </summary>
                  <PrecheckTable items={passed} skip={skip} />
                </details>
              </>
            );
          }}
        </Loaded>
      </Card>
      <Card title={t("Preview")} actions={<ConversionTotals summary={preview.data?.at(-1)?.summary} />}>
        <Loaded from={preview}>{(items) => <Preview items={items} />}</Loaded>
      </Card>
      {!spec.kafka && !spec.rocketmq && <Assessment key={yaml} spec={spec} />}
      <Card title={t("The project as YAML")}>
        <Code text={yaml} />
      </Card>
      <div className="actions">
        <Action label={t("Save without starting")} run={() => store(false)} />
        {passes && <Action primary label={t("Create and start")} run={() => store(true)} />}
      </div>
    </>
  );
}
