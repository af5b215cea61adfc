/** Manages users, their passwords and departments. */
import { Role, type User } from "@api/access_pb";
import { useContext, type ReactNode } from "react";
import { access } from "../api/clients";
import { Identity, useIsAnonymous } from "../api/identity";
import { usePolled } from "../api/queries";
import { time } from "../text/format";
import { choices, label } from "../text/labels";
import { t } from "../text/translate";
import { Action } from "../ui/Action";
import { Field, Select, type Values } from "../ui/Fields";
import { Card, Page } from "../ui/Layout";
import { Loaded } from "../ui/Loaded";
import { Badge } from "../ui/Status";
import { Table } from "../ui/Table";

function NewPassword(): ReactNode {
  return (
    <Field
      name="password"
      type="password"
      label={t("New password")}
      hint={t("At least 8 characters.")}
      autoComplete="new-password"
      minLength={8}
      isRequired
    />
  );
}

/** Without a name, the user's own. */
export function SetPassword({ name = "" }: { name?: string }): ReactNode {
  const isOwn = [useContext(Identity)?.name, ""].includes(name);
  return (
    <Action
      needs={name ? "administer" : "read"}
      label={t("Password")}
      run={(value) => access.setPassword({ name, password: value("password"), oldPassword: value("old") })}
    >
      {isOwn && (
        <Field name="old" type="password" label={t("Current password")} autoComplete="current-password" isRequired />
      )}
      <NewPassword />
      <p>{t("All logins of this user end.")}</p>
    </Action>
  );
}

function UserFields({ user, departments }: { user?: User; departments: string[] }): ReactNode {
  const isFirst = useIsAnonymous();
  const own = useContext(Identity)?.department;
  return (
    <>
      <Select
        name="role"
        label={t("Role")}
        options={choices(Role, isFirst ? [Role.ROOT] : undefined)}
        defaultValue={user?.role ?? Role.USER}
      />
      <p className="muted">
        {t("root: everything. admin: one department. user: own projects and data sources. Viewers only read.")}
      </p>
      <Select
        name="department"
        label={t("Department")}
        options={departments.map((name) => [name, name])}
        defaultValue={user?.department ?? own}
      />
      <Field name="email" type="email" label={t("Email (optional)")} defaultValue={user?.email} />
    </>
  );
}

function profile(value: Values): Pick<User, "role" | "department" | "email"> {
  return { role: Number(value("role")), department: value("department"), email: value("email") };
}

export function Users(): ReactNode {
  const listed = usePolled(["users"], async () => ({
    users: (await access.listUsers({})).users,
    departments: (await access.listDepartments({})).departments,
    at: BigInt(Date.now()),
  }));
  return (
    <Page title={t("Users")}>
      <Loaded from={listed}>
        {({ users, departments, at }) => (
          <>
            <Card
              title={t("Accounts")}
              actions={
                <Action
                  primary
                  needs="administer"
                  label={t("Add user")}
                  run={(value) =>
                    access.createUser({ user: { name: value("name"), ...profile(value) }, password: value("password") })
                  }
                >
                  <Field name="name" label={t("Name")} isRequired autoFocus />
                  <NewPassword />
                  <UserFields departments={departments} />
                </Action>
              }
            >
              <Table
                searchable
                rows={users}
                id={(user) => user.name}
                empty={t("No users. From the first one on, everybody must log in.")}
                columns={[
                  [
                    t("Name"),
                    (user) => (
                      <>
                        {user.name} {user.lockedUntilMs > at && <Badge tone="warn">{t("Locked")}</Badge>}
                        <small>{user.email}</small>
                      </>
                    ),
                  ],
                  [t("Role"), (user) => label(Role, user.role)],
                  [t("Department"), (user) => user.department],
                  [t("Created"), (user) => time(user.createdAtMs), "nowrap"],
                  [
                    t("Actions"),
                    (user) => (
                      <>
                        <Action
                          needs="administer"
                          label={t("Edit")}
                          run={(value) => access.updateUser({ name: user.name, ...profile(value) })}
                        >
                          <UserFields user={user} departments={departments} />
                        </Action>
                        <SetPassword name={user.name} />
                        <Action
                          needs="administer"
                          label={t("Delete")}
                          confirm={user.name}
                          run={() => access.deleteUser({ name: user.name })}
                        />
                      </>
                    ),
                    "tools",
                  ],
                ]}
              />
            </Card>
            <Card
              title={t("Departments")}
              actions={
                <Action
                  needs="root"
                  label={t("Add department")}
                  run={(value) => access.createDepartment({ name: value("name") })}
                >
                  <Field name="name" label={t("Name")} isRequired autoFocus />
                </Action>
              }
            >
              <Table
                rows={departments}
                id={(name) => name}
                empty={t("None")}
                columns={[
                  [t("Name"), (name) => name],
                  [
                    t("Actions"),
                    (name) =>
                      name !== "default" && (
                        <Action
                          needs="root"
                          label={t("Delete")}
                          confirm={name}
                          run={() => access.deleteDepartment({ name })}
                        />
                      ),
                    "tools",
                  ],
                ]}
              />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
