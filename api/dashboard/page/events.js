// @ts-check
// Events of all nodes, merged with the history of server changes, which can be undone.

import { button, empty, icon, loading, matchesSearch, missingNodes, offset, pageSize, pager, panel, searchBox, select, severities } from './components.js';
import { h } from './dom.js';
import { appliedOn, busy, describe, undo, writable } from './edit.js';
import { duration, timestamp } from './format.js';
import { param, range, ranges } from './navigation.js';
import { poll } from './poll.js';

/** @import { Change, ClusterEvent, View } from './types.d.ts' */

/** @typedef {ClusterEvent & { change?: Change }} Entry */
/** @typedef {{ range: string, limit: number, kind?: string, object?: string }} Filter */

const maxEvents = 1000;

const kinds = [
  ['', 'All kinds'], ['problem', 'Problems'], ['server', 'Server states'], ['change', 'Server changes'], ['node', 'Nodes'], ['leader', 'Leader'],
  ['discovery', 'Discovery'], ['virtual_ip', 'Virtual IPs'], ['reload', 'Reloads'], ['release', 'Releases'], ['roll', 'Rolls'],
  ['keyval', 'Key-value writes'],
];

/** @returns {View} */
export function events() {
  const { list, missing } = load({ range: range(), limit: maxEvents, kind: param('kind') });
  const matches = list?.filter((e) => matchesSearch(`${e.text} ${e.key ?? ''} ${e.change?.reason ?? ''} ${e.change?.actor ?? ''}`));
  return {
    title: 'Events', ranged: true, content: [
      panel('events', 'Newest first', [searchBox('Search events'), select('kind', 'Kind', kinds)], render(matches?.slice(offset(), offset() + pageSize), range()), pager(matches?.length ?? 0)),
      missingNodes(missing, 'The latest events may be missing'),
    ],
  };
}

/** eventList renders the newest events. @param {Filter} filter */
export const eventList = (filter) => render(load(filter).list, filter.range);

/** load returns the matching entries, newest first. @param {Filter} filter */
function load(filter) {
  const { data } = poll('weir/2/history/events', { params: filter });
  /** @type {Change[]} */
  const changes = poll('weir/2/changes', { params: { limit: filter.object ? maxEvents : filter.limit } }).data ?? [];
  if (!data) return {};
  const start = Date.now() - (ranges.get(filter.range)?.minutes ?? 0) * 60000;
  /** @type {Entry[]} */
  const list = [
    ...data.events.filter((/** @type {ClusterEvent} */ e) => e.kind !== 'change'), // changes has the same ones, with what Undo needs
    ...changes.map(changeEntry).filter((e) => Date.parse(e.time) >= start && e.kind === (filter.kind || e.kind) && e.object === (filter.object ?? e.object)),
  ];
  return { list: list.sort((a, b) => Date.parse(b.time) - Date.parse(a.time)).slice(0, filter.limit), missing: data.missing };
}

/** serverObject returns the name of a server in events. @param {{ protocol: string, upstream: string, server: string }} s */
export const serverObject = (s) => `${s.protocol === 'stream' ? 'stream/' : ''}${s.upstream} ${s.server}`;

/** @param {Change} change @param {number} i @param {Change[]} all @returns {Entry} */
function changeEntry(change, i, all) {
  const position = i - all.findIndex((c) => c.index === change.index); // one commit can change several servers
  return { id: `change ${change.index} ${position}`, time: change.time, kind: 'change', severity: 'info', object: serverObject(change), text: describe(change), change };
}

/** @param {Entry[] | undefined} list @param {string} within */
function render(list, within) {
  if (!list) return loading();
  return list.length === 0 ? empty(`No matching events in the last ${within}.`) : h('ol', { class: 'events' }, list.map(entry));
}

/** @param {Entry} e */
function entry({ id, time, severity, text, key, nodes, change: c }) {
  return h('li', { key: id },
    h('time', { datetime: time, title: `${duration(Date.now() - Date.parse(time))} ago` }, timestamp(time)),
    icon(c ? 'change' : severities[severity], c ? 'change' : severity),
    h('div', null, text, key && h('q', null, key), c?.reason && h('q', null, c.reason),
      h('small', null, c ? [c.actor, c.node && `on ${c.node}`, appliedOn(c)].filter(Boolean).join(', ') : nodes?.length ? `seen by ${nodes.join(', ')}` : '')),
    writable && c?.can_undo && button('Undo', () => undo(c), { disabled: busy }));
}
