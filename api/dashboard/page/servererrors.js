// @ts-check
// The errors of upstream servers over the selected time range.
import { chart, sparkline } from './chart.js';
import { link, missingNodes, numberColumn, panel, table } from './components.js';
import { serverErrors } from './data.js';
import { serverObject } from './events.js';
import { count, rate, timestamp } from './format.js';
import { href, range } from './navigation.js';
import { incompleteNote, timeAxis } from './traffic.js';
/** @import { Column } from './components.js' */
/** @import { Params, ServerErrorHistory, ServerErrors } from './types.d.ts' */

const colors = /** @type {const} */ (['bad', 'warn', 'draining', 'accent']);
const maxRows = 10;

/** errorChart plots the servers with the most errors. @param {ServerErrorHistory | undefined} history @param {string} title */
export function errorChart(history, title) {
  if (!history) return null;
  const { times, gaps, zeros } = timeAxis(history);
  const lines = history.servers.slice(0, colors.length).map((s, i) => ({ name: s.server, color: colors[i], values: s.errors }));
  return chart(title, times, rate, lines.length > 0 ? lines : [{ name: 'errors', color: 'bad', values: zeros }], gaps);
}

/** errorsByServer renders a chart and a table of the servers that had errors, including removed ones. @param {Params} selector */
export function errorsByServer(selector) {
  const history = serverErrors(selector);
  if (!history?.servers.length) return null;
  const { times } = timeAxis(history);
  /** @type {Column<ServerErrors>[]} */
  const columns = [
    { header: 'Server', kind: 'name', cell: (s) => s.server },
    { header: 'Upstream', cell: (s) => link(href('upstreams', { protocol: s.protocol, name: s.upstream }), s.upstream) },
    { header: `Last ${range()}`, kind: 'number', minor: true, cell: (s) => sparkline([{ name: 'errors', color: 'bad', values: s.errors }]), sort: (s) => s.total },
    numberColumn(`Errors in ${range()}`, (s) => s.total, count),
    numberColumn('Latest', (s) => times[s.errors.findLastIndex(Boolean)], timestamp),
  ];
  return [
    errorChart(history, 'Errors by server'),
    panel('server-errors', 'Servers with the most errors', null,
      table(columns, history.servers.slice(0, maxRows), serverObject), incompleteNote(history), missingNodes(history.missing)),
  ];
}
