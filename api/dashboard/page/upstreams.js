// @ts-check
// Upstreams and their servers. The API searches and pages the servers, so their number does not matter to the page.

import {
  button, empty, labelOf, link, loading, matchesSearch, numberColumn, offset, pageOrderNote, pageSize, pager, panel, protocolTag, searchBox,
  severityOf, table, tag, tiles,
} from './components.js';
import { history, servers } from './data.js';
import { h } from './dom.js';
import { editServer, writable } from './edit.js';
import { count, latency, rate, sum } from './format.js';
import { href, param } from './navigation.js';
import { lastRoll, recentRolls } from './rolls.js';
import { lastUsed, serverDetails, serverRates, serverState } from './server.js';
import { errorsByServer } from './servererrors.js';
import { busiestFirst, incompleteNote, loadTraffic, routeKey, trafficColumns, trafficDetails, trafficTiles } from './traffic.js';

/** @import { Column } from './components.js' */
/** @import { Resource } from './poll.js' */
/** @import { Traffic } from './traffic.js' */
/** @import { Protocol, ServerPage, State, Upstream, View } from './types.d.ts' */

/** @returns {View} */
export function upstreams() {
  if (param('server')) return serverDetails(param('protocol'), param('name'), param('server'));
  if (param('name')) return upstreamDetails(param('protocol') === 'stream' ? 'stream' : 'http', param('name'));
  const page = servers({ limit: pageSize }, { search: param('search').trim(), offset: offset() });
  return { title: 'Upstreams', ranged: true, content: [recentRolls(), upstreamPanel(page.data), !param('search') && errorsByServer({}), serverPanel(page)] };
}

/** @param {Upstream} u */
export const serverCount = (u) => sum(Object.values(u.states), Number);

/** @param {Upstream} u */
const stickyMissCount = (u) => sum(Object.values(u.sticky_misses ?? {}), Number);

/** serversUp renders how many servers are up, above a bar with the share of each state. @param {Upstream} u */
function serversUp(u) {
  const states = /** @type {[State, number][]} */ (Object.entries(u.states)).sort(([a], [b]) => Number(b === 'up') - Number(a === 'up'));
  return [
    `${count(u.states.up ?? 0)} of ${count(serverCount(u))} up`, u.queued > 0 && `, ${count(u.queued)} queued`,
    h('span', { class: 'bar', title: states.map(([state, n]) => `${labelOf(state)}: ${count(n)}`).join(', ') },
      states.map(([state, n]) => h('i', { key: state, class: severityOf(state), css: { 'flex-grow': n } }))),
  ];
}

/** @param {ServerPage | undefined} page */
function upstreamPanel(page) {
  const { recent, trafficOf } = loadTraffic({ kind: 'upstream' });
  /** @type {Column<Upstream & Traffic>[]} */
  const columns = [
    { header: 'Upstream', kind: 'name', cell: (u) => [link(href('upstreams', { protocol: u.protocol, name: u.name }), u.name), protocolTag(u)] },
    { header: 'Servers', kind: 'state', cell: serversUp, sort: (u) => serverCount(u) - (u.states.up ?? 0) },
    ...trafficColumns(),
    ...(page?.upstreams.some(stickyMissCount) ? [numberColumn('Sticky misses', stickyMissCount, count, { minor: true })] : []),
  ];
  const withMatch = new Set(page?.servers.map((s) => s.upstream));
  const rows = (page?.upstreams ?? []).filter((u) => matchesSearch(u.name) || withMatch.has(u.name)).map((u) => ({ ...u, ...trafficOf(u) }));
  return panel('upstreams', 'Upstreams', searchBox('Search servers'),
    rows.length > 0 ? table(columns, rows.sort(busiestFirst), routeKey, { size: pageSize }) : page ? empty(page.upstreams.length > 0 ? 'No matching upstreams.' : 'The configuration has no upstreams.') : loading(),
    rows.length > pageSize && h('footer', null, `Showing ${pageSize} of ${count(rows.length)}. Use the search to find the others.`),
    incompleteNote(recent));
}

/** serverPanel lists servers, those that are not up first. @param {Resource<ServerPage>} resource @param {Upstream} [within] */
function serverPanel({ data: page, recent }, within) {
  if (!page || page.upstreams.length === 0) return null;
  const changeable = new Set(page.upstreams.filter((u) => u.changeable).map(routeKey));
  const rows = page.servers.map((s) => ({ ...s, rates: serverRates(recent[0].data, s) }));
  const controls = within && [searchBox('Search servers'), writable && within.changeable && button('Add server', () => editServer(within))];
  const errors = (/** @type {number} */ n) => h('span', { class: n > 0 ? 'bad' : '', title: 'Attempts with a 5xx status, a gRPC error, or a missing or truncated response' }, rate(n));
  /** @type {(Column<typeof rows[0]> | false)[]} */
  const columns = [
    { header: 'Server', kind: 'name', cell: (s) => [link(href('upstreams', { protocol: s.protocol, name: s.upstream, server: s.plus_id }), s.server), s.backup && tag('backup'), h('small', null, [!within && s.upstream, s.name !== s.server && s.name].filter(Boolean).join(', '))] },
    { header: 'State', kind: 'state', cell: serverState },
    numberColumn('Rate', (s) => s.rates?.requests, rate),
    numberColumn('Errors', (s) => s.rates?.errors, errors),
    numberColumn('Mean latency', (s) => s.rates?.latency, latency),
    numberColumn('Active', (s) => s.cluster?.in_flight ?? sum(s.counters, (c) => c.active), count, { minor: true }),
    { header: 'Last used', kind: 'number', minor: true, cell: lastUsed, sort: (s) => s.cluster?.idle_ms },
    numberColumn('Weight', (s) => s.weight, count, { minor: true }),
    writable && {
      header: '', kind: 'action',
      cell: (s) => changeable.has(routeKey({ protocol: s.protocol, name: s.upstream })) && button('Edit', () => editServer({ protocol: s.protocol, name: s.upstream }, s), { 'aria-label': `Edit ${s.server}` }),
    },
  ];
  return panel('servers', 'Servers', controls,
    rows.length === 0 ? empty(param('search') ? 'No matching servers.' : 'No servers.') : table(columns, rows, (s) => s.id),
    pageOrderNote(columns, page.matched), pager(page.matched),
    writable && within && !within.changeable && h('footer', null, 'To change these servers here, add a "zone" directive to the upstream.'));
}

/** @type {Record<string, string>} */
const stickyMissCauses = {
  removed: 'The server had left the upstream',
  down: 'The server was set down',
  unhealthy: 'The server was unhealthy or ejected',
  failed: 'Requests to the server failed',
  max_conns: 'The server was at max_conns',
  backup: 'The client returned from a backup server',
  release: 'A release moved the client',
  unknown_session: 'The session was not learned, or had expired',
  unencrypted: 'The cookie was not encrypted',
  expired: 'The cookie had expired',
  invalid: 'The cookie or route named no server',
};

/** stickyMissPanel counts the sticky requests that did not get their server, by cause. @param {Upstream} u */
function stickyMissPanel(u) {
  const rows = Object.entries(u.sticky_misses ?? {}).map(([cause, requests]) => ({ cause, requests }));
  if (rows.length === 0) return null;
  /** @type {Column<typeof rows[0]>[]} */
  const columns = [
    { header: 'Cause', kind: 'name', cell: (r) => [h('b', null, r.cause), h('small', null, stickyMissCauses[r.cause])] },
    numberColumn('Requests', (r) => r.requests, count),
  ];
  return panel('sticky-misses', 'Sticky misses', null, table(columns, rows, (r) => r.cause),
    h('footer', null, 'Requests that did not get the server of their session, since each node started.'));
}

/** @param {Protocol} protocol @param {string} name @returns {View} */
function upstreamDetails(protocol, name) {
  const page = servers({ protocol, upstream: name, limit: pageSize }, { search: param('search').trim(), offset: offset() });
  const recent = history({ kind: 'upstream', protocol, name });
  const upstream = page.data?.upstreams[0];
  return {
    title: [name, protocolTag({ protocol })], parent: link(href('upstreams'), 'Upstreams'), ranged: true, content: upstream ? [
      tiles([['Servers', serversUp(upstream)], ...trafficTiles(recent, protocol)]),
      lastRoll(protocol, name),
      trafficDetails(recent, protocol),
      errorsByServer({ protocol, upstream: name }),
      serverPanel(page, upstream),
      stickyMissPanel(upstream),
    ] : [page.data ? empty('The configuration has no such upstream.') : loading()],
  };
}
