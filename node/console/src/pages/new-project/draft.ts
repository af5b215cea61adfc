/** The spec that is being written. It survives a reload of the tab. */
import { ProjectSpecSchema, type ProjectSpec } from "@api/spec_pb";
import { clone, create, fromJsonString, toJsonString } from "@bufbuild/protobuf";
import { useState } from "react";

const KEY = "draft";

export interface Draft {
  spec: ProjectSpec;
  /** Gives `change` a copy to alter. */
  edit: (change: (spec: ProjectSpec) => void) => void;
}

function load(): ProjectSpec {
  try {
    return fromJsonString(ProjectSpecSchema, sessionStorage.getItem(KEY) ?? "");
  } catch {
    return create(ProjectSpecSchema, { steps: { schema: true, full: true, incremental: true, verification: true } });
  }
}

export function useDraft(): Draft {
  const [spec, setSpec] = useState(load);
  const edit = (change: (spec: ProjectSpec) => void): void => {
    const next = clone(ProjectSpecSchema, spec);
    change(next);
    sessionStorage.setItem(KEY, toJsonString(ProjectSpecSchema, next));
    setSpec(next);
  };
  return { spec, edit };
}

export function forgetDraft(): void {
  sessionStorage.removeItem(KEY);
}
