/** Draws the sites of a replication group and the links between them. */
import { SiteState, type Group, type GroupLink } from "@api/group_pb";
import { HealthState } from "@api/health_pb";
import type { ReactNode } from "react";
import { duration } from "../../text/format";
import { label, tone } from "../../text/labels";
import { t } from "../../text/translate";

/** The radius of a site's circle. */
const SITE = 54;
/** Characters that fit into it. */
const CHARACTERS = 13;
/** With more sites, the arrows' labels would cover each other. The table of links has them. */
const MOST_LABELLED = 4;

interface Point {
  x: number;
  y: number;
}

const shortened = (text: string): string =>
  [...text].length > CHARACTERS ? `${[...text].slice(0, CHARACTERS - 1).join("")}…` : text;

/** Drawn along the x axis and rotated, to the right of the line between the sites, so that the two directions lie apart. */
function Arrow({ link, from, to, sites }: { link: GroupLink; from: Point; to: Point; sites: number }): ReactNode {
  const length = Math.hypot(to.x - from.x, to.y - from.y);
  const degrees = (Math.atan2(to.y - from.y, to.x - from.x) * 180) / Math.PI;
  const tip = length - SITE - 4;
  const state = link.health?.state ?? HealthState.INACTIVE;
  const text = `${label(HealthState, state)} · ${duration(link.health?.lagMs)}`;
  // The diagonals of four sites cross in the middle.
  const along = length * (sites === MOST_LABELLED ? 0.35 : 0.5);
  const upright = Math.abs(degrees) > 90 ? 180 : 0;
  return (
    <g className={`link ${tone(HealthState, state)}`} transform={`translate(${from.x} ${from.y}) rotate(${degrees})`}>
      <title>{`${link.source} → ${link.destination}: ${text}`}</title>
      <line x1={SITE + 4} y1={8} x2={tip - 10} y2={8} />
      <polygon points={`${tip},8 ${tip - 12},2 ${tip - 12},14`} />
      {sites <= MOST_LABELLED && <text transform={`translate(${along} 24) rotate(${upright})`}>{text}</text>}
    </g>
  );
}

/** The sites on a circle, with an arrow for each direction. */
export function GroupDiagram({ group: { sites, links } }: { group: Group }): ReactNode {
  const radius = Math.max(sites.length === MOST_LABELLED ? 270 : 190, sites.length * 26);
  const placed = sites.map((site, at) => {
    const angle = Math.PI * (1 + (2 * at) / sites.length) + (sites.length === 3 ? Math.PI / 2 : 0);
    return { site, x: radius * Math.cos(angle), y: radius * Math.sin(angle) };
  });
  const margin = SITE + 4;
  const top = Math.min(0, ...placed.map(({ y }) => y)) - margin;
  const height = Math.max(0, ...placed.map(({ y }) => y)) + margin - top;
  const width = 2 * (radius + margin);
  return (
    <svg
      className="group-diagram"
      role="img"
      aria-label={t("Sites and the lag of each direction")}
      width={width}
      viewBox={`${-width / 2} ${top} ${width} ${height}`}
    >
      {links.map((link) => {
        const [from, to] = [link.source, link.destination].map((name) => placed.find(({ site }) => site.name === name));
        return from && to && <Arrow key={link.project} link={link} from={from} to={to} sites={sites.length} />;
      })}
      {placed.map(({ site, x, y }) => (
        <g key={site.dataSource} className="site" transform={`translate(${x} ${y})`}>
          <title>{site.name}</title>
          <circle r={SITE} strokeDasharray={site.state === SiteState.ACTIVE ? undefined : "6 4"} />
          <text y={-18}>{shortened(site.region)}</text>
          <text className="name">{shortened(site.name)}</text>
          <text y={18}>{label(SiteState, site.state)}</text>
        </g>
      ))}
    </svg>
  );
}
