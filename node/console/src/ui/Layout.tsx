/** Layout components: page, card, tabs, key figures and empty state. */
import { useEffect, useState, type ReactNode } from "react";
import { Link, useLocation } from "wouter";

interface Section {
  title: string;
  actions?: ReactNode;
  children: ReactNode;
}

export function Page({ title, status, actions, children }: Section & { status?: ReactNode }): ReactNode {
  useEffect(() => {
    document.title = `${title} · omsnode`;
  }, [title]);
  return (
    <>
      <div className="heading">
        <h1>{title}</h1>
        {status}
        <div className="actions">{actions}</div>
      </div>
      {children}
    </>
  );
}

export function Card({ title, actions, children }: Section): ReactNode {
  return (
    <section className="card" aria-label={title}>
      <div className="heading">
        <h2>{title}</h2>
        <div className="actions">{actions}</div>
      </div>
      {children}
    </section>
  );
}

/** Links to the views of one page, as path and name. `current` is the path to mark, by default the location. */
export function Tabs({
  label,
  tabs,
  current,
}: {
  label: string;
  current?: string;
  tabs: [string, string][];
}): ReactNode {
  const [location] = useLocation();
  return (
    <nav className="tabs" aria-label={label}>
      {tabs.map(([path, name]) => (
        <Link key={path} href={path} aria-current={(current ?? location) === path ? "page" : undefined}>
          {name}
        </Link>
      ))}
    </nav>
  );
}

/** Figures in large type, as name and value. */
export function Figures({ figures }: { figures: [string, ReactNode][] }): ReactNode {
  return (
    <dl className="figures">
      {figures.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Empty({ children }: { children: ReactNode }): ReactNode {
  return <p className="empty">{children}</p>;
}

/** Content behind its title. It is rendered only while it is open. */
export function Fold({
  title,
  open = false,
  children,
}: {
  title: string;
  open?: boolean;
  children: ReactNode;
}): ReactNode {
  const [isOpen, setOpen] = useState(open);
  return (
    <details className="fold" open={open} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary>{title}</summary>
      {isOpen && children}
    </details>
  );
}
