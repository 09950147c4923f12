// @ts-check
// Shared components. Each state has its own icon shape and label, so that it does not depend on colour alone.

import { h } from './dom.js';
import { count, timestamp, duration } from './format.js';
import { param, setParams } from './navigation.js';
import { errors } from './poll.js';

/** @import { Child, Missing, State } from './types.d.ts' */

const shapes = {
  good: ['M8 1a7 7 0 1 1 0 14A7 7 0 0 1 8 1Z', 'm4.8 8.3 2.2 2.2 4.3-4.6'],
  warn: ['M8 1.3 15.4 14.4H.6Z', 'M8 6v3.6M8 12v.1'],
  bad: ['M5.1 1h5.8L15 5.1v5.8L10.9 15H5.1L1 10.9V5.1Z', 'm5.6 5.6 4.8 4.8m0-4.8-4.8 4.8'],
  draining: ['M2 1.5h12v7.2l-6 6-6-6Z', 'M8 4v5M5.6 6.8 8 9.2l2.4-2.4'],
  off: ['M1.5 1.5h13v13h-13Z', 'M5 8h6'],
  info: ['M8 1a7 7 0 1 1 0 14A7 7 0 0 1 8 1Z', 'M8 7.6v3.8M8 4.7v.1'],
  change: ['M11.5 1.5l3 3-9 9-4 1 1-4Z', ''],
  wait: ['M8 1a7 7 0 1 1 0 14A7 7 0 0 1 8 1Z', 'M8 4.5V8l2.3 1.6'],
};

/** @typedef {keyof typeof shapes} Severity */

/** icon renders the shape and colour of a severity. @param {Severity} severity @param {string} [title] */
export const icon = (severity, title) =>
  h('svg', { class: `icon ${severity}`, viewBox: '0 0 16 16', ...(title ? { role: 'img', 'aria-label': title } : { 'aria-hidden': 'true' }) },
    h('path', { class: 'shape', d: shapes[severity][0] }), h('path', { class: 'mark', d: shapes[severity][1] }));

/** @type {Record<State, [Severity, string]>} */
const states = {
  up: ['good', 'Up'], unavail: ['bad', 'Unavailable'], ejected: ['bad', 'Ejected'], unhealthy: ['bad', 'Unhealthy'], draining: ['draining', 'Draining'], down: ['off', 'Down'], checking: ['wait', 'Checking'],
};

/** severityOf returns the severity of a server state. @param {State} state */
export const severityOf = (state) => (states[state] ?? ['wait', state])[0];
/** labelOf returns the display name of a server state. @param {State} state */
export const labelOf = (state) => (states[state] ?? ['wait', state])[1];

/** severities maps the severities of problems and events to icons. @type {Record<string, Severity>} */
export const severities = { ok: 'good', warning: 'warn', critical: 'bad', notice: 'info', info: 'info' };

/** status renders an icon with a label, and details below it. @param {Severity} severity @param {Child} label @param {Child[]} details */
export const status = (severity, label, ...details) => h('div', { class: 'status' }, icon(severity), h('span', null, label, details.map((d) => d && h('small', null, d))));

/** elapsed renders "for DURATION". @param {string | undefined} at */
export const elapsed = (at) => (at ? h('time', { datetime: at, title: `since ${timestamp(at)}` }, `for ${duration(Date.now() - Date.parse(at))}`) : null);

/** @param {Child} text */
export const tag = (text) => h('span', { class: 'tag' }, text);

/** protocolTag marks an object of the stream block. @param {{ protocol: string }} object */
export const protocolTag = (object) => object.protocol === 'stream' && tag('TCP/UDP');

/** @param {string} href @param {Child[]} children */
export const link = (href, ...children) => h('a', { href }, children);

/** button renders a button. @param {string} text @param {() => void} onclick @param {Record<string, any>} [props] */
export const button = (text, onclick, props) => h('button', { type: 'button', onclick, ...props }, text);

/** empty renders a message in place of content. @param {Child[]} text */
export const empty = (...text) => h('p', { class: 'empty' }, text);

/** loading renders the placeholder for data that has not arrived. */
export const loading = () => empty(errors().length > 0 ? 'No data.' : 'Loading …');

/** missingNodes names the nodes whose data a response lacks. @param {Missing[] | null | undefined} missing @param {string} [label] */
export const missingNodes = (missing, label = 'Not included') => missing?.length ? h('p', { key: 'missing', class: 'note' }, icon('info'), `${label}: ${missing.map((m) => `${m.node} (${m.reason})`).join(', ')}`) : null;

/** panel renders a card with a title, and with controls beside it. @param {string} id @param {Child} title @param {Child} controls @param {Child[]} children */
export const panel = (id, title, controls, ...children) =>
  h('section', { key: id, id, class: 'card' }, h('header', null, h('h2', null, title), h('div', { class: 'controls' }, controls)), children);

/** tiles renders a row of labelled values. @param {([string, Child] | false)[]} list */
export const tiles = (list) => h('dl', { key: 'tiles', class: 'tiles' }, list.map((t) => t && h('div', { key: t[0], class: 'card' }, h('dt', null, t[0]), h('dd', null, t[1]))));

/** properties renders those labelled values that are not empty. @param {[string, Child][]} list */
export const properties = (list) => h('dl', { class: 'properties' }, list.map(([name, value]) => value && h('div', { key: name }, h('dt', null, name), h('dd', null, value))));

/** searchBox renders an input for the view's "search" setting. @param {string} label */
export const searchBox = (label) =>
  h('input', { key: 'search', type: 'search', placeholder: label, 'aria-label': label, title: 'Press / to search', text: param('search'), oninput: (/** @type {any} */ e) => setParams({ search: e.target.value }) });

/** matchesSearch reports whether text contains the view's "search" setting, ignoring case. @param {string} text */
export const matchesSearch = (text) => text.toLowerCase().includes(param('search').trim().toLowerCase());

/** select renders a menu for a setting of the view. @param {string} name @param {string} label @param {string[][]} options values with their labels */
export const select = (name, label, options) =>
  h('select', { key: name, name, 'aria-label': label, onchange: (/** @type {any} */ e) => setParams({ [name]: e.target.value }) },
    options.map(([value, text]) => h('option', { key: value, value, selected: value === param(name) }, text)));

export const pageSize = 50;

/** offset returns the index of the first row of the current page. */
export const offset = () => Math.max(0, Number.parseInt(param('offset')) || 0);

/** pager renders the controls of a list with several pages. @param {number} total @param {number} [size] rows per page */
export function pager(total, size = pageSize) {
  const first = offset();
  if (total <= size && first === 0) return null;
  return h('footer', null,
    h('span', null, first < total ? `${count(first + 1)}–${count(Math.min(first + size, total))} of ${count(total)}` : `${count(total)} in total`),
    button('Previous', () => setParams({ offset: Math.max(0, Math.min(first, total) - size) }), { disabled: first === 0 }),
    button('Next', () => setParams({ offset: first + size }), { disabled: first + size >= total }));
}

/**
 * Column defines a table column. Numbers are right-aligned, and minor columns are hidden on narrow screens. A column
 * sorts by the value of sort, or else by the text of its cells.
 * @template T
 * @typedef {{ header: string, cell: (row: T) => Child, kind?: 'number' | 'name' | 'state' | 'action', minor?: boolean,
 *   sort?: (row: T) => number | null | undefined }} Column
 */

/** numberColumn returns a column that shows and sorts by a number. Without one, a cell has a dash.
 * @template T @param {string} header @param {(row: T) => number | null | undefined} value @param {(n: number) => Child} format
 * @param {{ minor?: boolean }} [options] @returns {Column<T>} */
export function numberColumn(header, value, format, options) {
  const cell = (/** @type {T} */ row) => {
    const n = value(row) ?? NaN;
    return Number.isNaN(n) ? '–' : format(n);
  };
  return { header, kind: 'number', cell, sort: value, ...options };
}

/** table renders rows in the order that the user has selected. Columns that are false are omitted.
 * @template T @param {(Column<T> | false)[]} list @param {T[]} rows @param {(row: T) => string | number} key
 * @param {{ first?: number, size?: number }} [page] the part of the sorted rows to show */
export function table(list, rows, key, { first = 0, size = Infinity } = {}) {
  const columns = list.filter((c) => c !== false);
  const cells = (/** @type {T} */ row) => columns.map((c) => h('td', { class: classOf(c), 'data-label': c.header }, c.cell(row)));
  return h('div', { class: 'scroll' }, h('table', null,
    h('thead', null, h('tr', null, columns.map(columnHeader))),
    h('tbody', null, sorted(columns, rows).slice(first, first + size).map((row) => h('tr', { key: key(row) }, cells(row))))));
}

/** pageOrderNote says that a column sorts only the page that the API has returned. @param {(Column<any> | false)[]} columns @param {number} total */
export const pageOrderNote = (columns, total) => total > pageSize && columns.some((c) => c && isSelected(c)) &&
  h('p', { key: 'order', class: 'note' }, icon('info'), 'Only the rows of this page are sorted. Use the search to narrow the list.');

/** isSelected reports whether the user sorts by a column. @param {Column<any>} c */
const isSelected = (c) => c.header !== '' && c.header === param('sort');

/** direction returns the order of a selected column: numbers start with the highest, and text with A. @param {Column<any>} c */
const direction = (c) => (Boolean(c.sort) === Boolean(param('reverse')) ? 'ascending' : 'descending');

/** columnHeader renders a button that sorts by the column, then reverses the order, and then restores the default. @param {Column<any>} c */
function columnHeader(c) {
  const selected = isSelected(c);
  const next = { sort: selected && param('reverse') ? '' : c.header, reverse: selected && !param('reverse') ? 1 : '' };
  return h('th', { scope: 'col', class: classOf(c), 'aria-sort': selected && direction(c) },
    c.header && button(c.header, () => setParams(next), { title: `Sort by ${c.header}` }));
}

const collator = new Intl.Collator('en', { numeric: true });

/** textOf returns the text that a cell shows. @param {Child} child @returns {string} */
function textOf(child) {
  if (Array.isArray(child)) return child.map(textOf).join(' ').trim();
  if (child === null || child === undefined || child === false) return '';
  return typeof child === 'object' ? textOf(child.children) : String(child);
}

/** sorted returns the rows in the order of the selected column, if any. Rows without a value come last.
 * @template T @param {Column<T>[]} columns @param {T[]} rows */
function sorted(columns, rows) {
  const c = columns.find(isSelected);
  if (!c) return rows;
  const sign = direction(c) === 'ascending' ? 1 : -1;
  const list = rows.map((row) => ({ row, number: c.sort ? c.sort(row) ?? NaN : 0, text: c.sort ? '' : textOf(c.cell(row)) }));
  const known = list.filter((r) => !Number.isNaN(r.number));
  known.sort((a, b) => sign * (a.number - b.number || collator.compare(a.text, b.text)));
  return [...known, ...list.filter((r) => Number.isNaN(r.number))].map((r) => r.row);
}

/** @param {Column<any>} c */
const classOf = (c) => [c.kind ?? '', c.minor ? 'minor' : ''].join(' ').trim();
