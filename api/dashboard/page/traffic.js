// @ts-check
// Charts and table columns for the history of a route, an upstream or all traffic.

import { chart, sparkline } from './chart.js';
import { icon, numberColumn } from './components.js';
import { currentRates, history } from './data.js';
import { h } from './dom.js';
import { bytes, count, latency, percent, rate } from './format.js';
import { range } from './navigation.js';

/** @import { Column } from './components.js' */
/** @import { Child, History, Params, Protocol, Route, Series, Timeline, Totals } from './types.d.ts' */

/** tableColumns selects the history columns that trafficColumns needs. */
const tableColumns = 'requests,errors';

/** maxSeries is how many series the API returns at most. */
export const maxSeries = 50;

/** routeKey identifies a series among those of its kind. @param {Omit<Route, 'kind'>} r */
export const routeKey = (r) => JSON.stringify([r.protocol, r.name ?? '', r.location ?? '']);

/** timeAxis returns the times of the points, the gaps, and the values of a series without traffic. @param {Timeline} history */
export function timeAxis(history) {
  const times = Array.from({ length: history.points }, (_, i) => Date.parse(history.start) + i * history.step_ms);
  const gaps = history.gaps.map((gap) => ({ start: Date.parse(gap.start), end: Date.parse(gap.end) }));
  const zeros = times.map((t) => (gaps.some((gap) => gap.start < t + history.step_ms && t < gap.end) ? null : 0));
  return { times, gaps, zeros };
}

/** trafficCharts renders the series of a protocol. @param {History | undefined} history @param {Protocol} protocol @returns {Child} */
export function trafficCharts(history, protocol) {
  if (!history) return null;
  const series = history.series.find((s) => s.protocol === protocol);
  const { times, gaps, zeros } = timeAxis(history);
  const http = protocol === 'http';
  const hasAttempts = series?.kind === 'total' || series?.kind === 'upstream';
  return h('div', { key: `charts ${protocol}`, class: 'charts' },
    chart(http ? 'Requests' : 'TCP/UDP sessions', times, rate, [{ name: 'all', color: 'accent', values: series?.requests ?? zeros }], gaps),
    chart('Errors', times, rate, [
      { name: '5xx', color: 'bad', values: series?.errors ?? zeros },
      { name: '4xx', color: 'warn', values: series?.responses_4xx ?? zeros },
      ...(hasAttempts ? [{ name: 'failed attempts', color: /** @type {const} */ ('draining'), values: series.failed_attempts }] : []),
    ], gaps),
    chart(http ? 'Latency' : 'Connect time', times, latency, [
      { name: 'p50', color: 'accent', values: series?.p50_ms ?? [] },
      { name: 'p95', color: 'draining', values: series?.p95_ms ?? [] },
      { name: 'p99', color: 'warn', values: series?.p99_ms ?? [] },
    ], gaps),
    chart('Bandwidth', times, (n) => `${bytes(n)}/s`, [
      { name: 'sent', color: 'accent', values: series?.sent ?? zeros },
      { name: 'received', color: 'draining', values: series?.received ?? zeros },
    ], gaps));
}

/** incompleteNodes returns the nodes whose traffic is unknown in a part of the time range. @param {Timeline | undefined} history */
const incompleteNodes = (history) => [...new Set(history?.gaps.flatMap((gap) => gap.node ?? []))].sort();

/** gapNote explains the shaded periods of charts. @param {History | undefined} history @returns {Child} */
export function gapNote(history) {
  if (!history?.gaps.length) return null;
  const nodes = incompleteNodes(history);
  const text = nodes.length > 0 ? `Shaded periods lack the traffic of ${nodes.join(', ')}, or were not recorded at all.` : 'Shaded periods were not recorded.';
  return h('p', { key: 'gaps', class: 'note' }, icon('info'), text);
}

/** incompleteNote names the nodes whose traffic the totals of a table may lack. @param {Timeline | undefined} history @returns {Child} */
export function incompleteNote(history) {
  const nodes = incompleteNodes(history);
  return nodes.length > 0 && h('p', { key: 'incomplete', class: 'note' }, icon('info'), `Incomplete: part of the traffic of ${nodes.join(', ')} is unknown.`);
}

/** trafficDetails renders the charts of one series. @param {History | undefined} history @param {Protocol} protocol */
export const trafficDetails = (history, protocol) => [trafficCharts(history, protocol), gapNote(history)];

/** errorShare renders the share of requests that ended with 5xx. @param {Totals | undefined} t */
const errorShare = (t) => h('span', { class: t?.errors ? 'bad' : '', title: t && `${count(t.errors)} of ${count(t.requests)}` }, t ? percent(t.errors, t.requests) : '–');

/** trafficTiles returns the totals of a protocol over the time range. @param {History | undefined} history @param {Protocol} protocol @returns {[string, Child][]} */
export function trafficTiles(history, protocol) {
  const t = history?.series.find((s) => s.protocol === protocol)?.total;
  const requests = t || incompleteNodes(history).length === 0 ? count(t?.requests ?? 0) : '–';
  return [[`Requests in ${range()}`, requests], [`5xx in ${range()}`, errorShare(t)], [`p95 in ${range()}`, latency(t?.p95_ms)]];
}

/** @typedef {{ series?: Series, rate?: number }} Traffic */

/** loadTraffic returns the selected history, and a function that finds a route's part of it. @param {Params} selector */
export function loadTraffic(selector) {
  const recent = history({ ...selector, columns: tableColumns });
  const current = currentRates(selector);
  const series = new Map(recent?.series.map((s) => [routeKey(s), s]));
  const rates = new Map(current?.map((s) => [routeKey(s), s.rate]));
  const idleRate = current && current.length < maxSeries ? 0 : undefined; // a full list may lack routes that have traffic
  /** @type {(r: Omit<Route, 'kind'>) => Traffic} */
  const trafficOf = (r) => ({ series: series.get(routeKey(r)), rate: rates.get(routeKey(r)) ?? idleRate });
  return { recent, trafficOf };
}

/** @param {Traffic} r */
const requestsSparkline = ({ series: s }) =>
  s && sparkline([{ name: 'all', color: 'accent', values: s.requests }, { name: '5xx', color: 'bad', values: s.errors }]);

/** trafficColumns returns the columns for the result of trafficOf. Rate is current; the others cover the time range. @returns {Column<Traffic>[]} */
export function trafficColumns() {
  const requests = (/** @type {Traffic} */ r) => r.series?.total.requests;
  /** @type {(p: 'p50' | 'p95' | 'p99') => Column<Traffic>} */
  const percentile = (p) => numberColumn(p, (r) => r.series?.total[`${p}_ms`], latency, { minor: p !== 'p95' });
  return [
    { header: `Last ${range()}`, kind: 'number', minor: true, cell: requestsSparkline, sort: requests },
    numberColumn('Rate', (r) => r.rate, rate),
    numberColumn('Requests', requests, count, { minor: true }),
    { header: '5xx', kind: 'number', cell: (r) => errorShare(r.series?.total), sort: ({ series: s }) => s && s.total.errors / s.total.requests },
    percentile('p50'), percentile('p95'), percentile('p99'),
  ];
}

/** busiestFirst orders rows by their requests in the time range. @param {{ series?: Series }} a @param {{ series?: Series }} b */
export const busiestFirst = (a, b) => (b.series?.total.requests ?? 0) - (a.series?.total.requests ?? 0);
