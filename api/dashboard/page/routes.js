// @ts-check
// Routes: virtual servers and locations with their traffic, and the details of one.

import { empty, link, loading, matchesSearch, offset, pageSize, pager, panel, protocolTag, searchBox, table, tiles } from './components.js';
import { history, nodes } from './data.js';
import { h } from './dom.js';
import { href, param, range } from './navigation.js';
import { poll } from './poll.js';
import { busiestFirst, incompleteNote, loadTraffic, maxSeries, routeKey, trafficColumns, trafficDetails, trafficTiles } from './traffic.js';
import { zonePanels } from './zones.js';

/** @import { Column } from './components.js' */
/** @import { Traffic } from './traffic.js' */
/** @import { ConfiguredRoute, Protocol, Route, View } from './types.d.ts' */

/** @typedef {ConfiguredRoute & Traffic} Row */

const maxUpstreamLinks = 3;

/** @returns {View} */
export function routes() {
  if (param('name')) return routeDetails(param('protocol') === 'stream' ? 'stream' : 'http', param('name'), param('location'));
  return {
    title: 'Routes', ranged: true, content: [
      routePanel('virtual-servers', 'Virtual servers', 'server', {}),
      routePanel('locations', 'Locations', 'location', {}),
      zonePanels(),
    ],
  };
}

/** routeLink links to the details of a virtual server or location. @param {Omit<Route, 'kind'>} r */
export const routeLink = (r) => link(href('routes', { protocol: r.protocol, name: r.name, location: r.location }), r.location || r.name);

/** upstreamLinks links to the upstreams of a route. @param {ConfiguredRoute} r */
function upstreamLinks({ protocol, upstreams = [] }) {
  const links = upstreams.slice(0, maxUpstreamLinks).map((name, i) => [i > 0 && ', ', link(href('upstreams', { protocol, name }), name)]);
  return upstreams.length > 0 ? [links, upstreams.length > maxUpstreamLinks && ', …'] : '–';
}

/** subtitle names the virtual server of a location, and the object that a route was generated from. @param {ConfiguredRoute} r */
function subtitle(r) {
  const parts = [r.location && r.name, r.origin].filter(Boolean);
  return parts.length > 0 && h('small', null, parts.join(' · '));
}

/** @param {string} header @returns {Column<Row>[]} */
const columns = (header) => [
  { header, kind: 'name', cell: (r) => [routeLink(r), protocolTag(r), subtitle(r)] },
  { header: 'Upstream', kind: 'state', cell: upstreamLinks },
  ...trafficColumns(),
];

/** configuredRoutes returns the routes of a kind on all nodes, with or without traffic. The list can have megabytes, so a complete one is
 * fetched again only after a node has loaded a configuration. @param {'server' | 'location'} kind @returns {ConfiguredRoute[] | undefined} */
function configuredRoutes(kind) {
  const loadTimes = nodes().map((n) => n.info?.config_loaded).join();
  if (nodes().length === 0) return undefined;
  const options = { params: { idle: 'true' }, version: loadTimes, interval: 10000, until: (/** @type {any} */ list) => !list.missing?.length };
  return poll(`weir/2/routes?kind=${kind}`, options).data?.routes;
}

/** routeRows returns the configured routes and those that had requests in the time range, busiest first.
 * @param {'server' | 'location'} kind @param {{ name?: string }} within */
function routeRows(kind, within) {
  const { recent, trafficOf } = loadTraffic({ kind, ...within });
  const configured = configuredRoutes(kind);
  /** @type {ConfiguredRoute[]} */
  const all = [...recent?.series ?? [], ...configured?.filter((r) => !within.name || r.name === within.name) ?? []];
  const rows = [...new Map(all.map((r) => [routeKey(r), r])).values()].map((r) => ({ ...r, ...trafficOf(r) }));
  return { recent, loaded: Boolean(recent && configured), rows: rows.sort(busiestFirst) };
}

/** routePanel lists the routes of a kind. @param {string} id @param {string} title @param {'server' | 'location'} kind @param {{ name?: string }} within */
function routePanel(id, title, kind, within) {
  const { recent, loaded, rows: all } = routeRows(kind, within);
  const rows = all.filter((r) => matchesSearch(`${r.name} ${r.location ?? ''} ${r.upstreams?.join(' ') ?? ''} ${r.origin ?? ''}`));
  const paged = kind === 'location';
  const page = { first: paged ? offset() : 0, size: pageSize };
  const placeholder = loaded ? empty(all.length > 0 ? 'No matching routes.' : 'The configuration has none.') : loading();
  return panel(id, title, (kind === 'server' || within.name) && searchBox('Search routes'),
    rows.length > 0 ? table(columns(paged ? 'Location' : 'Virtual server'), rows, routeKey, page) : placeholder,
    paged ? pager(rows.length) : rows.length > pageSize && h('footer', null, 'Use the search to find the other virtual servers.'),
    recent && recent.series.length >= maxSeries && h('footer', null, `Statistics are listed for ${maxSeries} routes. Open any other route to see its own.`),
    !within.name && incompleteNote(recent));
}

/** busiestRoutes renders the locations with the most requests. @param {number} limit */
export function busiestRoutes(limit) {
  const { recent, trafficOf } = loadTraffic({ kind: 'location' });
  const configured = configuredRoutes('location');
  if (!recent) return loading();
  const busiest = recent.series.map((s) => ({ ...s, ...trafficOf(s) })).sort(busiestFirst).slice(0, limit)
    .map((r) => {
      const route = configured?.find((c) => c.name === r.name && c.location === r.location);
      return { ...r, upstreams: route?.upstreams, origin: route?.origin };
    });
  const note = incompleteNote(recent);
  return busiest.length > 0 ? [table(columns('Location'), busiest, routeKey), note] : note || empty(`No HTTP requests in the last ${range()}.`);
}

/** @param {Protocol} protocol @param {string} name @param {string} location @returns {View} */
function routeDetails(protocol, name, location) {
  const kind = location ? 'location' : 'server';
  const recent = history({ kind, protocol, name, location });
  const route = configuredRoutes(kind)?.find((r) => routeKey(r) === routeKey({ protocol, name, location }));
  return {
    title: [location || name, protocolTag({ protocol })], parent: [link(href('routes'), 'Routes'), location && routeLink({ protocol, name })], ranged: true, content: [
      tiles([route?.origin ? ['Origin', route.origin] : false, route?.upstreams ? ['Upstream', upstreamLinks(route)] : false, ...trafficTiles(recent, protocol)]),
      trafficDetails(recent, protocol),
      protocol === 'http' && !location && routePanel('locations', 'Locations', 'location', { name }),
    ],
  };
}
