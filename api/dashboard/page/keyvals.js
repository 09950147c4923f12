// @ts-check
// Key-value zones and their entries.

import { encode, request } from './api.js';
import { button, empty, link, loading, numberColumn, offset, pageOrderNote, pageSize, pager, panel, protocolTag, searchBox, table, tiles } from './components.js';
import { access } from './data.js';
import { h } from './dom.js';
import { dialogButtons, openDialog, submitChange, writable } from './edit.js';
import { bytes, count, duration } from './format.js';
import { href, param } from './navigation.js';
import { poll } from './poll.js';
import { detailsHint } from './requests.js';

/** @import { Column } from './components.js' */
/** @import { Resource } from './poll.js' */
/** @import { KeyvalEntry, KeyvalPage, KeyvalZone, View } from './types.d.ts' */

/** @param {KeyvalZone} z */
const usage = (z) => `${bytes(z.used)} of ${bytes(z.size)}`;
/** @param {KeyvalZone} z */
const scope = (z) => (z.shared ? 'all nodes' : 'this node');
/** @param {KeyvalZone} z */
const ttl = (z) => (z.timeout_ms ? duration(z.timeout_ms) : 'none');

/** @returns {View} */
export function keyvals() {
  /** @type {KeyvalZone[] | undefined} */
  const zones = poll('weir/2/keyvals').data;
  const zone = zones?.find((z) => z.name === param('name'));
  if (zone) {
    return {
      title: [zone.name, protocolTag(zone)], parent: link(href('keyvals'), 'Key-value zones'),
      content: [tiles([['Entries', count(zone.entries)], ['Memory', usage(zone)], ['Stored on', scope(zone)], ['TTL', ttl(zone)]]), entryPanel(zone)],
    };
  }
  return {
    title: 'Key-value zones', content: [panel('keyvals', 'Zones', null, !zones ? loading() : zones.length === 0 ? empty('The configuration has no ', h('code', null, 'keyval_zone'), '.') : table([
      { header: 'Zone', kind: 'name', cell: (z) => [link(href('keyvals', { name: z.name }), z.name), protocolTag(z)] },
      { header: 'Type', minor: true, cell: (z) => z.type },
      { header: 'Stored on', cell: scope },
      { header: 'TTL', kind: 'number', minor: true, cell: ttl, sort: (z) => z.timeout_ms || null },
      numberColumn('Entries', (z) => z.entries, count),
      { header: 'Memory', kind: 'number', cell: usage, sort: (z) => z.used },
    ], zones, (z) => z.name))],
  };
}

/** @param {KeyvalZone} zone */
function entryPanel(zone) {
  if (!access()?.details) return panel('entries', 'Entries', null, detailsHint('keys and values'));
  /** @type {Resource<KeyvalPage>} */
  const { data: page, error } = poll(`weir/2/keyvals/${encode(zone.name)}`, { params: { search: param('search').trim(), offset: offset(), limit: pageSize }, optional: true });
  /** @type {(Column<KeyvalEntry> | false)[]} */
  const columns = [
    { header: 'Key', kind: 'name', cell: (e) => h('b', { class: 'clipped', title: e.key }, e.key) },
    { header: 'Value', kind: 'state', cell: (e) => h('span', { class: 'clipped', title: e.value }, e.value) },
    Boolean(page?.entries.some((e) => e.expires)) && {
      header: 'Expires', kind: 'number', sort: (e) => Date.parse(e.expires ?? ''),
      cell: (e) => (e.expires ? `in ${duration(Date.parse(e.expires) - Date.now())}` : 'never'),
    },
    writable && { header: '', kind: 'action', cell: (e) => button('Edit', () => editEntry(zone, e), { 'aria-label': `Edit ${e.key}` }) },
  ];
  return panel('entries', 'Entries', [searchBox('Search keys and values'), writable && button('Add entry', () => editEntry(zone))],
    error ? empty(error.message) : !page ? loading() : [
      page.entries.length === 0 ? empty(param('search') ? 'No matching entries.' : 'No entries.') : table(columns, page.entries, (e) => e.key),
      pageOrderNote(columns, page.matched), pager(page.matched),
    ]);
}

/** editEntry opens the dialog that changes an entry, or adds one. @param {KeyvalZone} zone @param {KeyvalEntry} [entry] */
function editEntry(zone, entry) {
  const submit = (/** @type {FormData} */ form) => submitChange(async () => {
    const key = entry?.key ?? String(form.get('key'));
    const remove = form.has('remove');
    await request(entry ? 'PATCH' : 'POST', `9/${zone.protocol}/keyvals/${encode(zone.name)}`, { [key]: remove ? null : form.get('value') });
    return `${key} in ${zone.name} ${remove ? 'removed' : entry ? 'changed' : 'added'}`;
  });
  openDialog(submit, () => [
    h('h2', { id: 'dialog-title' }, entry?.key ?? 'Add an entry'), h('p', { class: 'dim' }, `zone ${zone.name}, on ${scope(zone)}`),
    !entry && h('label', null, 'Key', h('input', { name: 'key', required: true, autocomplete: 'off' })),
    h('label', null, 'Value', h('textarea', { name: 'value', rows: 2 }, entry?.value)),
    dialogButtons(entry ? 'Save' : 'Add', Boolean(entry)),
  ]);
}
