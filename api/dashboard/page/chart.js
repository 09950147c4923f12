// @ts-check
// Line charts. The legend shows the latest values, or those under the pointer.

import { h } from './dom.js';
import { timestamp } from './format.js';
import { refresh } from './poll.js';

/** @import { Values } from './types.d.ts' */

/** @typedef {{ name: string, color: 'accent' | 'bad' | 'warn' | 'draining', values: Values }} Line */
/** @typedef {{ start: number, end: number }} Period */

const width = 600;
const height = 120;

let hoverTime = 0; // time under the pointer, shared by all charts, or 0

/** ceiling rounds the largest value up for the y axis. @param {Values} values */
function ceiling(values) {
  const max = Math.max(0, ...values.map((n) => n ?? 0));
  if (max === 0) return 1;
  const unit = 10 ** Math.floor(Math.log10(max));
  return unit * ([1, 2, 3, 4, 6, 8].find((n) => n * unit >= max) ?? 10);
}

/** chart renders lines that have one value for each of the times, and shades the gaps, whose values are incomplete.
 * @param {string} title @param {number[]} times @param {(n: number) => string} format @param {Line[]} lines @param {Period[]} [gaps] */
export function chart(title, times, format, lines, gaps = []) {
  const begin = times[0];
  const span = times[times.length - 1] - begin || 1;
  const top = ceiling(lines.flatMap((l) => l.values));
  const xOf = (/** @type {number} */ t) => Math.min(Math.max((t - begin) / span, 0), 1) * width;
  const xs = times.map(xOf);
  const shade = (/** @type {Period} */ gap) => `M${xOf(gap.start).toFixed(1)} 0H${xOf(gap.end).toFixed(1)}V${height}H${xOf(gap.start).toFixed(1)}Z`;
  const hovered = hoverTime ? times.findIndex((t) => t >= hoverTime) : -1;
  const hover = (/** @type {number} */ at) => {
    hoverTime = at;
    refresh();
  };
  const onpointermove = (/** @type {PointerEvent} */ e) => {
    const box = /** @type {Element} */ (e.currentTarget).getBoundingClientRect();
    hover(begin + ((e.clientX - box.left) / box.width) * span);
  };
  const legend = (/** @type {Line} */ l) => {
    const n = hovered < 0 ? latest(l.values) : l.values[hovered];
    return h('div', { class: l.color }, h('dt', null, h('i', { 'aria-hidden': 'true' }), l.name), h('dd', null, typeof n === 'number' ? format(n) : '–'));
  };
  const axisLabel = (/** @type {number} */ t) => h('span', null, span > 600000 ? timestamp(t).slice(0, -3) : timestamp(t));
  const timeLabels = span > 12 * 3600000 ? [0, 1] : [0, 0.5, 1]; // labels with a date need the room
  return h('figure', { class: 'chart card', key: title },
    h('figcaption', null, h('h2', null, title), h('span', { class: 'dim' }, hovered >= 0 && timestamp(times[hovered])), h('dl', null, lines.map(legend))),
    h('div', { class: 'graph', 'aria-hidden': 'true' },
      h('div', { class: 'scale' }, h('span', null, format(top)), h('span', null, format(top / 2)), h('span', null, 0)),
      h('div', { class: 'plot', onpointermove, onpointerleave: () => hover(0) },
        h('svg', { viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: 'none' },
          h('path', { class: 'gaps', d: gaps.map(shade).join('') }),
          [0, height / 2, height].map((y) => h('line', { class: 'grid', x1: 0, x2: width, y1: y, y2: y })),
          lines.map((l, i) => paths(xs, l, top, i === 0)).reverse(),
          hovered >= 0 && h('line', { class: 'cursor', x1: xs[hovered], x2: xs[hovered], y1: 0, y2: height }))),
      h('div', { class: 'axis' }, timeLabels.map((share) => axisLabel(begin + share * span)))));
}

/** latest returns the mean of the last two values, because the last one may cover only a second, or null if both are missing. @param {Values} values */
function latest(values) {
  const last = values.slice(-2).filter((n) => n !== null);
  return last.length > 0 ? last.reduce((a, b) => a + b) / last.length : null;
}

/** sparkline renders small lines without axes. @param {Line[]} lines */
export function sparkline(lines) {
  const top = ceiling(lines.flatMap((l) => l.values));
  const xs = lines[0].values.map((_, i, all) => (i / (all.length - 1)) * width);
  return h('svg', { class: 'sparkline', viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    lines.map((l, i) => (i === 0 || l.values.some(Boolean)) && paths(xs, l, top, true)));
}

/** paths returns the SVG paths of a line and of the area below it. Missing values leave a gap, and an isolated value is a dot. @param {number[]} xs @param {Line} l @param {number} top @param {boolean} filled */
function paths(xs, { values, color }, top, filled) {
  let line = '';
  let area = '';
  let dots = '';
  values.forEach((n, i) => {
    if (n === null) return;
    const x = xs[i].toFixed(1);
    const point = `${x} ${(height - (n / top) * height).toFixed(1)}`;
    const first = (values[i - 1] ?? null) === null;
    const last = (values[i + 1] ?? null) === null;
    if (first && last) dots += `M${point}h0`;
    line += first ? `M${point}` : `L${point}`;
    area += first ? `M${x} ${height}L${point}` : `L${point}`;
    if (last) area += `V${height}Z`;
  });
  return h('g', { class: color }, filled && h('path', { class: 'area', d: area }), h('path', { class: 'line', d: line }), h('path', { class: 'dots', d: dots }));
}
