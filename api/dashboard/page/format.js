// @ts-check
// Formatting of numbers and times.

const integer = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

/** count formats a count: 940, 12,400, 1.24M. @param {number} n */
export const count = (n) => (n < 100000 ? integer.format(n) : compact.format(n));

/** rate formats a per-second rate. @param {number} n */
export function rate(n) {
  if (n > 0 && n < 0.01) return '<0.01/s';
  return `${n < 10 ? Number(n.toFixed(n < 1 ? 2 : 1)) : count(n)}/s`;
}

/** latency formats a response time given in milliseconds. Fewer digits would add to the error of a percentile. @param {number | null | undefined} ms */
export function latency(ms) {
  if (typeof ms !== 'number' || !Number.isFinite(ms) || ms < 0) return '–';
  const rounded = Number(ms.toPrecision(3));
  return rounded < 1000 ? `${rounded} ms` : `${rounded / 1000} s`;
}

/** bytes formats a size. @param {number} n */
export function bytes(n) {
  const units = ['B', 'kB', 'MB', 'GB', 'TB', 'PB'];
  let unit = 0;
  for (; n >= 1000 && unit < units.length - 1; unit++) n /= 1000;
  return `${n < 10 && unit > 0 ? n.toFixed(1) : Math.round(n)} ${units[unit]}`;
}

/** @param {number} part @param {number} total */
export function percent(part, total) {
  if (!total) return '–';
  const p = (100 * part) / total;
  if (p > 0 && p < 0.1) return '<0.1 %';
  return `${p > 0 && p < 10 ? p.toFixed(1) : Math.round(p)} %`;
}

/** duration formats a length of time in at most two units. @param {number} ms */
export function duration(ms) {
  const s = Math.max(0, Math.round(ms / 1000));
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min`;
  if (s < 86400) return `${Math.floor(s / 3600)} h ${Math.floor(s / 60) % 60} min`;
  if (s >= 10 * 86400) return `${Math.floor(s / 86400)} d`;
  return `${Math.floor(s / 86400)} d ${Math.floor(s / 3600) % 24} h`;
}

/** timestamp formats a time of day, with the date unless it is today. @param {string | number} at */
export function timestamp(at) {
  const then = new Date(at);
  const day = then.toDateString() === new Date().toDateString() ? '' : `${then.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })}, `;
  return day + then.toLocaleTimeString('en-GB');
}

/** plural formats a count with its noun. @param {number} n @param {string} noun */
export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? '' : 's'}`;

/** sum adds up a value of each item. @template T @param {T[]} list @param {(item: T) => number} value */
export const sum = (list, value) => list.reduce((total, item) => total + value(item), 0);
