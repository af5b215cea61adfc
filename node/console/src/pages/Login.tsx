/** The login form. */
import { useMutation } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { Button, Form } from "react-aria-components";
import { access } from "../api/clients";
import { problemOf } from "../api/errors";
import { t } from "../text/translate";
import { ErrorBox } from "../ui/ErrorBox";
import { Field, valuesOf, type Values } from "../ui/Fields";
import { Page } from "../ui/Layout";
import { PreferenceButtons } from "../ui/PreferenceButtons";

export function Login(): ReactNode {
  const login = useMutation({
    mutationFn: (value: Values) => access.login({ name: value("name"), password: value("password") }),
    // Nothing stays of what an earlier user has seen.
    onSuccess: () => location.reload(),
  });
  return (
    <div className="card">
      <Page title={t("Log in to omsnode")}>
        <Form
          onSubmit={(event) => {
            event.preventDefault();
            if (!login.isPending) login.mutate(valuesOf(event.currentTarget));
          }}
        >
          <Field name="name" label={t("User")} autoComplete="username" isRequired autoFocus />
          <Field name="password" label={t("Password")} type="password" autoComplete="current-password" isRequired />
          {login.error && <ErrorBox problem={problemOf(login.error)} />}
          <Button type="submit" className="primary" data-busy={login.isPending}>
            {t("Log in")}
          </Button>
        </Form>
        <details>
          <summary>{t("No user yet, or the password is lost?")}</summary>
          <p>{t("On the node's machine, log in as local, with the text of its file local.token as the password.")}</p>
          <p>{t("On a node's machine, with the file local.token of its data directory:")}</p>
          <pre>
            {
              "export OMSNODE_API_TOKEN_FILE=DIR/local.token\nomsnode user create NAME --role root\nomsnode user password NAME"
            }
          </pre>
        </details>
        <PreferenceButtons />
      </Page>
    </div>
  );
}
