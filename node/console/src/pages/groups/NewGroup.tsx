/** The form that creates a replication group. */
import { ConflictGranularity, ConflictWinner, GroupSpecSchema } from "@api/spec_pb";
import { create } from "@bufbuild/protobuf";
import { useState, type ReactNode } from "react";
import { dataSources } from "../../api/clients";
import { kindOf } from "../../api/kinds";
import { useOnce, usePolled } from "../../api/queries";
import { groupYaml } from "../../api/specYaml";
import { choices } from "../../text/labels";
import { t } from "../../text/translate";
import { Check, Field, Select } from "../../ui/Fields";
import { Loaded } from "../../ui/Loaded";
import { GroupEditor } from "./GroupEditor";

const { UNSPECIFIED, LAST_WRITER, PRIORITY, NEWEST } = ConflictWinner;

interface Ticked {
  /** In the order of ticking. */
  ticked: string[];
  onChange: (ticked: string[]) => void;
}

function Checks({ legend, names, ticked, onChange }: Ticked & { legend: string; names: string[] }): ReactNode {
  return (
    <fieldset className="checks">
      <legend>{legend}</legend>
      {names.length === 0 && t("None")}
      {names.map((name) => (
        <Check
          key={name}
          label={name}
          checked={ticked.includes(name)}
          onChange={({ target }) =>
            onChange(target.checked ? [...ticked, name] : ticked.filter((other) => other !== name))
          }
        />
      ))}
    </fieldset>
  );
}

function Databases({ site, ...ticks }: Ticked & { site: string }): ReactNode {
  const listed = useOnce(["databases", site], () => dataSources.listCatalog({ dataSource: site }));
  return (
    <Loaded from={listed}>{({ databases }) => <Checks legend={t("Databases")} names={databases} {...ticks} />}</Loaded>
  );
}

export function NewGroup(): ReactNode {
  const listed = usePolled(["data sources"], () => dataSources.listDataSources({}));
  const [name, setName] = useState("");
  const [sites, setSites] = useState<string[]>([]);
  const [databases, setDatabases] = useState<string[]>([]);
  const [winner, setWinner] = useState<ConflictWinner>(UNSPECIFIED);
  const [column, setColumn] = useState("");
  const [isByColumn, setByColumn] = useState(true);
  const [first] = sites;
  const changeSites = (ticked: string[]): void => {
    if (ticked[0] !== first) setDatabases([]);
    setSites(ticked);
  };
  const spec = create(GroupSpecSchema, {
    name: name.trim(),
    sites,
    databases: databases.map((name) => ({ name })),
    conflicts: {
      winner,
      column: winner === NEWEST ? column.trim() : "",
      granularity: isByColumn ? ConflictGranularity.COLUMN : ConflictGranularity.ROW,
    },
  });
  return (
    <GroupEditor title={t("New group")} yaml={groupYaml(spec)}>
      <Field label={t("Name")} maxLength={64} value={name} onChange={setName} />
      <Loaded from={listed}>
        {({ dataSources: all }) => (
          <Checks
            legend={t("Sites")}
            names={all.filter((one) => !kindOf(one).section && !kindOf(one).sourceOnly).map(({ name }) => name)}
            ticked={sites}
            onChange={changeSites}
          />
        )}
      </Loaded>
      <p className="muted">
        {first
          ? t("The rows of {0} are copied to the other sites. Priority: {1}.", first, sites.join(" > "))
          : t("First tick the site that has the rows.")}
      </p>
      {first && <Databases site={first} ticked={databases} onChange={setDatabases} />}
      <Select
        label={t("Winner of a conflict")}
        value={winner}
        options={choices(ConflictWinner, [UNSPECIFIED, LAST_WRITER, PRIORITY, NEWEST])}
        onChange={({ target }) => setWinner(Number(target.value))}
      />
      {winner === NEWEST && <Field label={t("Column")} value={column} onChange={setColumn} />}
      <Check
        label={t("Keep writes to different columns of a row")}
        checked={isByColumn}
        onChange={({ target }) => setByColumn(target.checked)}
      />
    </GroupEditor>
  );
}
