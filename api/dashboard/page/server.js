// @ts-check
// One upstream server: its state and counters on each node, live charts, and its events.

import { chart } from './chart.js';
import { button, elapsed, empty, labelOf, link, loading, numberColumn, panel, properties, severityOf, status, table, tag } from './components.js';
import { serverErrors, servers } from './data.js';
import { h } from './dom.js';
import { editServer, writable } from './edit.js';
import { eventList, serverObject } from './events.js';
import { bytes, count, duration, latency, rate, sum, timestamp } from './format.js';
import { href, range } from './navigation.js';
import { errorChart } from './servererrors.js';

/** @import { Server, ServerCounters, ServerPage, ServerState, View } from './types.d.ts' */

/** serverRates returns a server's rates and mean latency since an earlier response, or undefined if there is none. @param {ServerPage} before @param {Server} server */
export function serverRates(before, server) {
  const old = before.servers.find((s) => s.id === server.id)?.counters ?? [];
  const pairs = server.counters.flatMap((b) => old.filter((a) => a.node === b.node && a.time !== b.time && a.requests <= b.requests).map((a) => ({ a, b })));
  if (pairs.length === 0) return undefined;
  const perSecond = (/** @type {'requests' | 'errors' | 'timed' | 'response_ms'} */ name) => sum(pairs, ({ a, b }) => (1000 * Math.max(0, b[name] - a[name])) / Math.abs(Date.parse(b.time) - Date.parse(a.time)));
  return { requests: perSecond('requests'), errors: perSecond('errors'), latency: perSecond('timed') > 0 ? perSecond('response_ms') / perSecond('timed') : null };
}

/** @param {ServerState} s */
const reasonOf = (s) => s.reason && [s.reason, s.since && [', ', elapsed(s.since)]];

/** serverState renders the state that most nodes see, and names the nodes that see another. @param {Server} s */
export function serverState(s) {
  const others = Map.groupBy(s.views.filter((v) => v.state !== s.state), (v) => v.state);
  return status(s.state === 'up' && others.size > 0 ? 'warn' : severityOf(s.state), labelOf(s.state), reasonOf(s),
    ...[...others].map(([state, views]) => `${labelOf(state).toLowerCase()} on ${views.map((v) => v.node || 'this node').join(', ')}`));
}

/** lastUsed renders when any node last had a request or connection on a server. @param {Server} s */
export function lastUsed({ cluster }) {
  if (cluster && cluster.in_flight > 0) return 'now';
  if (cluster?.unknown) return h('span', { title: cluster.unknown.join(', ') }, 'unknown');
  const at = cluster?.last_used;
  return at ? h('time', { datetime: at, title: timestamp(at) }, `${duration(Math.max(0, Date.now() - Date.parse(at)))} ago`) : '–';
}

/** @param {string} protocol @param {string} name @param {string} plusID @returns {View} */
export function serverDetails(protocol, name, plusID) {
  const { data: page, recent, error } = servers({ protocol, upstream: name, plus_id: plusID }, {}, 150);
  const s = page?.servers.find((o) => String(o.plus_id) === plusID);
  if (!page || !s) return { title: 'Server', parent: link(href('upstreams'), 'Upstreams'), content: [page || error ? empty('This server does not exist. It may have been removed.') : loading()] };
  const upstream = { protocol: s.protocol, name: s.upstream };
  const changeable = page.upstreams.some((u) => u.protocol === s.protocol && u.name === s.upstream && u.changeable);
  const total = (/** @type {(c: ServerCounters) => number} */ counter) => sum(s.counters, counter);
  const codes = [...new Set(s.counters.flatMap((c) => Object.keys(c.responses)))].sort();
  const errors = serverErrors({ protocol: s.protocol, upstream: s.upstream, server: s.server });
  return {
    ranged: true,
    title: [s.server, s.backup && tag('backup')], parent: [link(href('upstreams'), 'Upstreams'), link(href('upstreams', upstream), s.upstream)], content: [
      panel('server', 'Server', writable && changeable && button('Edit', () => editServer(upstream, s)), properties([
        ['State', serverState(s)], ['Configured as', s.name !== s.server && s.name], ['Weight', s.weight], ['Sticky route', s.route],
        [`Errors in ${range()}`, errors && count(errors.servers[0]?.total ?? 0)],
        ['Last used', lastUsed(s)], ['Sent', bytes(total((c) => c.sent))], ['Received', bytes(total((c) => c.received))],
        ['Responses by status', codes.length > 0 && codes.map((code) => h('div', null, h('b', null, code), ` × ${count(total((c) => c.responses[code] ?? 0))}`))],
      ])),
      liveCharts(recent, s.id),
      errorChart(errors, `Errors in the last ${range()}`),
      nodePanel(s),
      panel('latest', 'Events in the last 24h', null, eventList({ range: '24h', limit: 20, object: serverObject(s) })),
    ],
  };
}

/** liveCharts plots the responses polled since the view was opened. Of a single server, nodes keep only the errors. @param {{ at: number, data: ServerPage }[]} recent @param {string} id */
function liveCharts(recent, id) {
  const rates = recent.map(({ data }, i) => {
    const s = data.servers.find((o) => o.id === id);
    return s && i > 0 ? serverRates(recent[i - 1].data, s) : undefined;
  });
  const times = [Math.min(recent[0].at, recent[recent.length - 1].at - 60000), ...recent.map((r) => r.at)]; // at least one minute
  const values = (/** @type {'requests' | 'errors' | 'latency'} */ name) => [null, ...rates.map((r) => r?.[name] ?? null)];
  return h('div', { key: 'charts', class: 'charts' },
    chart('Attempts, live', times, rate, [{ name: 'all', color: 'accent', values: values('requests') }, { name: 'errors', color: 'bad', values: values('errors') }]),
    chart('Latency, live', times, latency, [{ name: 'mean', color: 'accent', values: values('latency') }]));
}

/** @param {Server} s */
function nodePanel(s) {
  const rows = s.views.map((v) => ({ ...v, counters: s.counters.find((c) => c.node === v.node || !v.node) }));
  return panel('views', 'By node, since its start', null, table([
    { header: 'Node', kind: 'name', cell: (r) => h('b', null, r.node || 'this node') },
    { header: 'State', kind: 'state', cell: (r) => status(severityOf(r.state), labelOf(r.state), reasonOf(r)) },
    numberColumn('Attempts', (r) => r.counters?.requests, count),
    numberColumn('Errors', (r) => r.counters?.errors, count),
    numberColumn('Mean latency', ({ counters: c }) => c && c.response_ms / c.timed, latency),
    numberColumn('Active', (r) => r.counters?.active, count, { minor: true }),
    numberColumn('Times unavailable', (r) => r.counters?.unavail, count, { minor: true }),
    {
      header: 'Failed health checks', kind: 'number', minor: true, sort: (r) => r.counters?.failed_checks,
      cell: ({ counters: c }) => (c?.checks ? `${count(c.failed_checks)} of ${count(c.checks)}` : '–'),
    },
  ], rows, (r) => r.node));
}
