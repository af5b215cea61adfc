/** The frame of all pages: navigation, routes and the warning about a lost connection. */
import { Role, type User } from "@api/access_pb";
import { lazy, Suspense, useEffect, useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { Link, Redirect, Route, Switch, useLocation } from "wouter";
import { access } from "./api/clients";
import { useIsAnonymous, useMay } from "./api/identity";
import icon from "./icon.svg";
import { Alerts } from "./pages/Alerts";
import { ApiKeys } from "./pages/ApiKeys";
import { Audit } from "./pages/Audit";
import { ClusterPage } from "./pages/cluster/ClusterPage";
import { DataSources } from "./pages/data-sources/DataSources";
import { Overview } from "./pages/overview/Overview";
import { Parameters } from "./pages/Parameters";
import { Tickets } from "./pages/Tickets";
import { SetPassword, Users } from "./pages/Users";
import { time } from "./text/format";
import { label } from "./text/labels";
import { t } from "./text/translate";
import { Action } from "./ui/Action";
import { Empty, Page } from "./ui/Layout";
import { Notifications } from "./ui/Notifications";
import { PreferenceButtons } from "./ui/PreferenceButtons";

const GroupPage = lazy(() => import("./pages/groups/GroupPage"));
const Groups = lazy(() => import("./pages/groups/Groups"));
const NewProject = lazy(() => import("./pages/new-project/NewProject"));
const ProjectPage = lazy(() => import("./pages/project/ProjectPage"));
const Templates = lazy(() => import("./pages/Templates"));

/** Loading the page anew drops all that the user has seen. */
async function logOut(): Promise<void> {
  await access.logout({});
  sessionStorage.clear();
  location.assign("/");
}

/** Navigation and routes. `lostAt`: when a node that does not answer last did. */
export function Shell({ user, lostAt }: { user: User; lostAt?: number }): ReactNode {
  const [path] = useLocation();
  useEffect(() => void window.scrollTo(0, 0), [path]);
  const [isMenuOpen, setMenuOpen] = useState(false);
  const oversees = useMay("oversee");
  const isAnonymous = useIsAnonymous();
  const links: [string, string, boolean][] = [
    ["/", t("Overview"), true],
    ["/groups", t("Groups"), true],
    ["/data-sources", t("Data sources"), true],
    ["/templates", t("Templates"), true],
    ["/cluster", t("Cluster"), true],
    ["/alerts", t("Alerts"), true],
    ["/tickets", t("Tickets"), true],
    ["/users", t("Users"), oversees],
    ["/api-keys", t("API keys"), !isAnonymous],
    ["/audit", t("Audit"), oversees],
    ["/parameters", t("Parameters"), true],
  ];
  return (
    <div className="shell">
      <header data-open={isMenuOpen}>
        <a className="skip" href="#content">
          {t("Skip to the content")}
        </a>
        <div className="brand">
          <img src={icon} alt="" width={26} height={26} />
          omsnode
          <Button className="menu" aria-expanded={isMenuOpen} onPress={() => setMenuOpen(!isMenuOpen)}>
            {t("Menu")}
          </Button>
        </div>
        <nav aria-label={t("Pages")}>
          {links.map(
            ([to, name, isShown]) =>
              isShown && (
                <Link
                  key={to}
                  href={to}
                  aria-current={path === to ? "page" : undefined}
                  onClick={() => setMenuOpen(false)}
                >
                  {name}
                </Link>
              ),
          )}
        </nav>
        {!isAnonymous && (
          <>
            <p>
              <b>{user.name}</b> <span className="muted">{label(Role, user.role)}</span>
            </p>
            <div className="row">
              <SetPassword />
              <Action needs="read" label={t("Log out")} run={logOut} />
            </div>
          </>
        )}
        <PreferenceButtons />
      </header>
      <main id="content" tabIndex={-1}>
        {lostAt !== undefined && (
          <p className="notice bad lost" role="alert">
            <strong>{t("The connection to this node is lost.")}</strong>{" "}
            {t(
              "It last answered at {0}. Trying again; any other node of the cluster serves the same console.",
              time(BigInt(lostAt)),
            )}
          </p>
        )}
        {user.name === "(anonymous)" && (
          <p className="notice warn">
            {t("The cluster has no users, so it does not know who makes a change.")}{" "}
            <Link href="/users">{t("Create the first user")}</Link>
          </p>
        )}
        <Suspense fallback={<p className="loading">{t("Loading…")}</p>}>
          <Switch>
            <Route path="/" component={Overview} />
            <Route path="/data-sources" component={DataSources} />
            <Route path="/new">
              <Redirect to="/new/ends" replace />
            </Route>
            <Route path="/new/:step">{({ step }) => <NewProject step={step} />}</Route>
            <Route path="/projects/:id/:view?">
              {({ id, view }) => <ProjectPage key={id} id={id} view={view ?? ""} />}
            </Route>
            <Route path="/groups" component={Groups} />
            <Route path="/groups/:id/:view?">
              {({ id, view }) => <GroupPage key={id} id={id} view={view ?? ""} />}
            </Route>
            <Route path="/templates" component={Templates} />
            <Route path="/api-keys" component={ApiKeys} />
            <Route path="/cluster" component={ClusterPage} />
            <Route path="/alerts" component={Alerts} />
            <Route path="/tickets" component={Tickets} />
            <Route path="/users" component={Users} />
            <Route path="/audit" component={Audit} />
            <Route path="/parameters" component={Parameters} />
            <Route>
              <Page title={t("Not found")}>
                <Empty>{t("The console has no page at this address.")}</Empty>
              </Page>
            </Route>
          </Switch>
        </Suspense>
      </main>
      <Notifications />
    </div>
  );
}
