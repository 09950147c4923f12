// @ts-check
// Tables of status zones, caches, limits and resolvers, summed over all nodes. An unused feature has no table.

import { matchesSearch, numberColumn, panel, table } from './components.js';
import { isAlive, nodeAPI, nodes } from './data.js';
import { h } from './dom.js';
import { bytes, count, percent, rate, sum } from './format.js';

/** @import { Column } from './components.js' */

/**
 * Row is a zone of the NGINX Plus API. total and perSecond sum one of its counters over all nodes.
 * @typedef {{ name: string, total: (counter: Counter) => number, perSecond: (counter: Counter) => number | undefined }} Row
 * @typedef {(zone: any) => number | undefined} Counter
 */

/** zoneRows returns the zones at a path. @param {string} path @param {string} [suffix] for their names @returns {Row[]} */
function zoneRows(path, suffix = '') {
  const members = nodes().filter((n) => isAlive(n) && !n.witness).filter((n) => !path.startsWith('stream/') || nodeAPI(n, '').data?.includes('stream'));
  const resources = members.map((n) => nodeAPI(n, path));
  const measured = resources.map((r) => r.recent).filter((responses) => responses.length === 2);
  const names = new Set(resources.flatMap((r) => Object.keys(r.data ?? {})));
  return [...names].sort().map((name) => {
    const read = (/** @type {any} */ zones, /** @type {Counter} */ counter) => (zones && Object.hasOwn(zones, name) && counter(zones[name])) || 0;
    return {
      name: name + suffix,
      total: (counter) => sum(resources, (r) => read(r.data, counter)),
      perSecond: (counter) => (measured.length === 0 ? undefined :
        sum(measured, ([a, b]) => (1000 * Math.max(0, read(b.data, counter) - read(a.data, counter))) / (b.at - a.at))),
    };
  });
}

const maxZoneRows = 200;

/** @param {string} id @param {string} title @param {Row[]} rows @param {Column<Row>[]} columns */
function zonePanel(id, title, rows, columns) {
  const isLong = rows.length > maxZoneRows;
  const shown = isLong ? rows.filter((r) => matchesSearch(r.name)) : rows;
  return rows.length > 0 && panel(id, title, null,
    table([{ header: 'Zone', kind: 'name', cell: (r) => h('b', null, r.name) }, ...columns], shown, (r) => r.name, { size: maxZoneRows }),
    isLong && h('footer', null, `Showing ${Math.min(shown.length, maxZoneRows)} of ${count(rows.length)}. Use the search to find the others.`));
}

/** zonePanels renders the status zones, caches and limits. */
export function zonePanels() {
  const zones = [...zoneRows('http/server_zones'), ...zoneRows('http/location_zones', ' (location)'), ...zoneRows('stream/server_zones', ' (stream)')];
  const limits = [...zoneRows('http/limit_reqs'), ...zoneRows('http/limit_conns'), ...zoneRows('stream/limit_conns', ' (stream)')];
  /** @type {Counter} */ const requests = (z) => z.requests ?? z.connections;
  /** @type {Counter} */ const hits = (c) => c.hit.responses + c.stale.responses + c.updating.responses + c.revalidated.responses;
  /** @type {Counter} */ const misses = (c) => c.miss.responses + c.expired.responses + c.bypass.responses;
  return [
    zonePanel('zones', 'Status zones', zones, [
      numberColumn('Rate', (r) => r.perSecond(requests), rate),
      numberColumn('4xx', (r) => r.perSecond((z) => (z.responses ?? z.sessions)['4xx']), rate),
      numberColumn('5xx', (r) => r.perSecond((z) => (z.responses ?? z.sessions)['5xx']), rate),
      numberColumn('Sent', (r) => r.perSecond((z) => z.sent), (n) => `${bytes(n)}/s`, { minor: true }),
      numberColumn('Total', (r) => r.total(requests), count, { minor: true }),
    ]),
    h('div', { key: 'zone-panels', class: 'columns' },
      zonePanel('caches', 'Caches', zoneRows('http/caches'), [
        numberColumn('Hit ratio', (r) => r.total(hits) / (r.total(hits) + r.total(misses)), (share) => percent(share, 1)),
        numberColumn('Responses', (r) => r.total(hits) + r.total(misses), count),
        {
          header: 'Size', kind: 'number', sort: (r) => r.total((c) => c.size),
          cell: (r) => [r.total((c) => c.size), r.total((c) => c.max_size)].filter((n, i) => n || i === 0).map(bytes).join(' of '),
        },
      ]),
      zonePanel('limits', 'Rate and connection limits', limits, [
        numberColumn('Passed', (r) => r.total((l) => l.passed), count),
        numberColumn('Delayed', (r) => r.total((l) => l.delayed), count),
        numberColumn('Rejected', (r) => r.total((l) => l.rejected), count),
      ])),
  ];
}

/** resolverPanel renders the DNS statistics of the resolver zones. */
export const resolverPanel = () => zonePanel('resolvers', 'Resolvers', zoneRows('resolvers'), [
  numberColumn('Queries', (r) => r.total((z) => sum(Object.values(z.requests), Number)), count),
  numberColumn('Succeeded', (r) => r.total((z) => z.responses.noerror), count),
  numberColumn('Failed', (r) => r.total((z) => sum(Object.values(z.responses), Number) - z.responses.noerror), count),
]);
