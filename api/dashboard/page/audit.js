// @ts-check
// The audit log: who changed or exported what, and with which outcome.

import { empty, icon, loading, matchesSearch, missingNodes, offset, pageSize, pager, panel, searchBox, select, status, table } from './components.js';
import { access } from './data.js';
import { h } from './dom.js';
import { count, timestamp } from './format.js';
import { param } from './navigation.js';
import { poll } from './poll.js';

/** @import { Severity } from './components.js' */
/** @import { AuditEntry, AuditList, Child, View } from './types.d.ts' */

const maxEntries = 1000;

/** @type {Record<string, [Severity, string]>} */
const outcomes = { succeeded: ['good', 'Succeeded'], failed: ['bad', 'Failed'], refused: ['off', 'Refused'], unknown: ['warn', 'Unknown'] };

/** @param {Child} controls @param {Child[]} content @returns {View} */
const auditView = (controls, ...content) => ({ title: 'Audit log', content: [panel('audit', 'Newest first', controls, content)] });

/** @returns {View} */
export function audit() {
  if (!access()) return auditView(null, loading());
  if (!access()?.role) {
    return auditView(null, empty('To show the audit log, add ', h('code', null, 'role'), ' or ', h('code', null, 'tokens=on'), ' to the ',
      h('code', null, 'api'), ' directive. On a node, run ', h('code', null, 'weir audit'), '.'));
  }
  /** @type {AuditList | undefined} */
  const list = poll('weir/2/audit', { params: { limit: maxEntries, outcome: param('outcome') } }).data;
  const choices = [['', 'All outcomes'], ...Object.entries(outcomes).map(([value, [, label]]) => [value, label])];
  const controls = [searchBox('Search the audit log'), select('outcome', 'Outcome', choices)];
  if (!list) return auditView(controls, loading());
  const matches = list.entries.filter((e) => matchesSearch([e.person, e.source, e.address, e.node, e.action, e.target, e.details, e.reason].join(' ')));
  return auditView(controls,
    matches.length === 0 ? empty('No matching entries.') : entryTable(matches),
    pager(matches.length),
    list.more && note('more', `This page has the newest ${count(maxEntries)} entries. `, h('code', null, 'weir audit'), ' shows older ones.'),
    list.warning && note('warning', list.warning),
    missingNodes(list.missing, 'The latest entries may be missing'));
}

/** @param {string} key @param {Child[]} text */
const note = (key, ...text) => h('p', { key, class: 'note' }, icon('info'), h('span', null, text));

/** @param {AuditEntry[]} entries */
const entryTable = (entries) => table([
  { header: 'Action', kind: 'name', cell: actionOf },
  { header: 'Outcome', kind: 'state', cell: outcomeOf },
  { header: 'Time', cell: (e) => h('time', { datetime: e.time }, timestamp(e.time)), sort: (e) => Date.parse(e.time) },
  { header: 'Person', cell: (e) => [e.person || '–', e.role && h('small', null, e.role)] },
  { header: 'Source', cell: (e) => [e.source, e.address && h('small', null, e.address)] },
  { header: 'Node', minor: true, cell: (e) => e.node },
], entries, (e) => e.id, { first: offset(), size: pageSize });

/** @param {AuditEntry} e */
const actionOf = (e) => [h('b', null, e.action), ' ', e.target, [e.details, e.reason].map((text) => text && h('small', null, text))];

/** @param {AuditEntry} e */
function outcomeOf(e) {
  if (e.in_progress) return status('wait', 'In progress');
  const [severity, label] = outcomes[e.outcome] ?? ['info', e.outcome];
  return status(severity, e.count && e.count > 1 ? `${label} (${count(e.count)} requests)` : label, e.error);
}
