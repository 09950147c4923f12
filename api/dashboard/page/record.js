// @ts-check
// What has changed lately: by people, as all nodes recorded it, and by itself, as this page has seen it.

import { arrival, describe } from './edit.js';
import { h } from './dom.js';
import { clock, span } from './format.js';
import { icon, section } from './parts.js';

/** @import { Kid } from './types.d.ts' */
/** @import { Editor } from './edit.js' */
/** @import { Model } from './model.js' */

const shown = 12;

/** record is a list of both, the newest first. @param {Model} model @param {Editor} editor */
export function record(model, editor) {
  /** @type {{ key: string, at: number, kids: Kid[] }[]} */
  const list = [
    ...model.happenings.map((e) => ({ key: `${e.at} ${e.text}`, at: e.at, kids: [icon(e.grade), h('div', null, h('span', null, e.text))] })),
    ...model.changes.map((c) => ({
      key: `change ${c.index} ${c.upstream} ${c.server}`, at: Date.parse(c.time), kids: [
        h('svg', { class: 'icon hand', viewBox: '0 0 16 16', 'aria-hidden': 'true' }, h('path', { d: 'M8 2.2a2.6 2.6 0 1 1 0 5.2 2.6 2.6 0 0 1 0-5.2ZM2.8 14c.4-3 2.4-4.6 5.2-4.6s4.8 1.6 5.2 4.6Z' })),
        h('div', null, h('span', null, describe(c), c.reason ? h('q', null, c.reason) : null),
          h('small', null, [c.actor, c.node && `on ${c.node}`, arrival(model, c)].filter(Boolean).join(', '))),
        editor.allowed && c.can_undo ? h('button', { type: 'button', disabled: editor.busy, onclick: () => editor.undo(c) }, 'Undo') : null,
      ],
    })),
  ];
  if (list.length === 0) return null;
  list.sort((a, b) => b.at - a.at);
  return section('record', 'Activity', h('ol', { class: 'card record' }, list.slice(0, shown).map((e) =>
    h('li', { key: e.key }, h('time', { datetime: new Date(e.at).toISOString(), title: `${span(Date.now() - e.at)} ago` }, clock(e.at)), e.kids))));
}
