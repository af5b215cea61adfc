/** A time-series chart. */
import { useEffect, useRef, type ReactNode } from "react";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { usePreferences } from "../preferences";
import { bytes, count } from "../text/format";
import { t } from "../text/translate";

const HEIGHT = 180;
const LEAST_SECONDS = 60;

/** Ticks at powers of two are round numbers of KiB and MiB. */
const BYTES_AXIS: uPlot.Axis = {
  size: 76,
  incrs: Array.from({ length: 44 }, (_, power) => 2 ** power),
  values: (_, ticks) => ticks.map((tick) => bytes(tick)),
};

/** Values by seconds since 1970; `null` where none is known. */
export type Points = [number[], (number | null)[]];

export function Chart({ title, points, inBytes }: { title: string; points: Points; inBytes?: boolean }): ReactNode {
  const frame = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const { theme, language } = usePreferences();
  useEffect(() => {
    const element = frame.current;
    if (!element) return;
    const colour = (name: string): string => getComputedStyle(element).getPropertyValue(name);
    const axis = { stroke: colour("--muted"), grid: { stroke: colour("--line"), width: 1 }, ticks: { show: false } };
    const clock = (seconds: number, parts: Intl.DateTimeFormatOptions): string =>
      new Date(seconds * 1000).toLocaleString(language, {
        hour12: false,
        hour: "2-digit",
        minute: "2-digit",
        ...parts,
      });
    const made = new uPlot(
      {
        width: element.clientWidth,
        height: HEIGHT,
        cursor: { drag: { x: false } },
        scales: {
          x: { range: (_, least, most) => [Math.min(least, most - LEAST_SECONDS), most] },
          y: { range: (_, _least, most) => [0, most > 0 ? most * 1.15 : 1] },
        },
        axes: [
          {
            ...axis,
            size: 30,
            space: 90,
            values: (_, ticks, _axis, _space, step) =>
              ticks.map((tick) =>
                clock(tick, step < 60 ? { second: "2-digit" } : step > 7200 ? { weekday: "short" } : {}),
              ),
          },
          { ...axis, ...(inBytes ? BYTES_AXIS : { size: 60 }) },
        ],
        series: [
          { label: t("Time") },
          {
            label: title,
            stroke: colour("--accent"),
            fill: colour("--busy-back"),
            width: 2,
            value: (_, value: number | null) => (inBytes ? bytes : count)(value ?? undefined),
          },
        ],
      },
      [[], []],
      element,
    );
    const sizes = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: HEIGHT }));
    sizes.observe(element);
    plot.current = made;
    return () => {
      sizes.disconnect();
      made.destroy();
    };
  }, [title, inBytes, theme, language]);
  useEffect(() => plot.current?.setData(points), [points, title, inBytes, theme, language]);
  return (
    <figure className="chart">
      <figcaption>{title}</figcaption>
      <div ref={frame} />
    </figure>
  );
}
