// @ts-check
// Changes of servers: what is asked in dialogs, how it is sent, and what became of it.

import { Failure, ask, get, segment } from './api.js';
import { h } from './dom.js';
import { plural } from './format.js';
import { icon } from './parts.js';

/** @import { Change, ChangedServer, Group, Server, Vnode } from './types.d.ts' */
/** @import { Model } from './model.js' */

/** Editor knows whether the API takes changes, which dialog is open, and the last change that was made here. */
export class Editor {
  allowed = false;
  /** @type {{ group: Group, server?: Server, whole?: boolean } | undefined} */ open; // without a server: one is added
  /** @type {Change | undefined} */ made;
  failure = '';
  busy = false;
  #refresh;

  /** @param {() => void} refresh */
  constructor(refresh) {
    this.#refresh = refresh;
  }

  /** probe asks for something that nothing has: an API that takes no changes says so first. */
  async probe() {
    const told = await ask('DELETE', '9/http/upstreams/-/servers/-').catch((e) => e);
    this.allowed = told instanceof Failure && told.status === 404;
    this.#refresh();
  }

  /** @param {Group} group @param {Server} [server] */
  show(group, server) {
    this.open = { group, server };
    this.failure = '';
    this.#refresh();
  }

  /** scope selects whether a change applies to one resolved address or to its whole server line. @param {boolean} whole */
  scope(whole) {
    if (this.open) this.open.whole = whole;
    this.#refresh();
  }

  close = () => {
    this.open = undefined;
    this.#refresh();
  };

  dismiss = () => {
    this.made = undefined;
    this.#refresh();
  };

  /** undo takes a change back. @param {Change} change */
  undo = (change) => this.#do(async () => (this.made = await ask('POST', `weir/1/changes/${change.index}/undo`)));

  /** send makes a change and finds it in the record. @param {string} method @param {string} reason @param {object} [body] */
  send(method, reason, body) {
    const at = this.open;
    if (!at) return;
    const { group, server, whole } = at;
    const path = `9/${group.protocol}/upstreams/${segment(group.name)}/servers${server ? `/${whole ? server.parent : server.id}` : ''}`;
    return this.#do(async () => {
      await ask(method, path + (reason ? `?reason=${segment(reason)}` : ''), body);
      /** @type {Change[]} */
      const changes = await get('weir/1/changes?limit=10');
      this.made = changes.find((c) => c.upstream === group.name);
      this.open = undefined;
    });
  }

  /** @param {() => Promise<unknown>} change */
  async #do(change) {
    if (this.busy) return;
    this.busy = true;
    this.failure = '';
    this.#refresh();
    try {
      await change();
    } catch (e) {
      if (!(e instanceof Failure)) throw e;
      this.failure = e.message;
    } finally {
      this.busy = false;
      this.#refresh();
    }
  }
}

/** dialog asks for the change of a server, or for a new one. @param {Editor} editor @returns {Vnode | null} */
export function dialog(editor) {
  if (!editor.open) return null;
  const { group, server, whole } = editor.open;
  const resolved = server?.parent !== undefined;
  const address = resolved && !whole; // which has a state of its own, but no parameters
  const siblings = group.servers.filter((s) => resolved && s.parent === server?.parent);
  const line = siblings.length > 0 && siblings.every((s) => s.name === server?.name) ? server?.name : 'its server line';
  const states = new Set((whole ? siblings : [server]).map((s) => (s?.state === 'draining' || s?.state === 'down' ? s.state : 'up')));
  const order = states.size === 1 ? [...states][0] : null; // none is preselected while the addresses differ
  const scope = (/** @type {boolean} */ all, /** @type {string} */ text) =>
    h('label', { class: 'choice' }, h('input', { type: 'radio', name: 'scope', value: all ? 'line' : 'address', checked: all === Boolean(whole), onchange: () => editor.scope(all) }), text);
  const submit = (/** @type {SubmitEvent} */ e) => {
    e.preventDefault();
    const form = new FormData(/** @type {HTMLFormElement} */ (e.target));
    const reason = String(form.get('reason'));
    const gone = /** @type {HTMLButtonElement | null} */ (e.submitter)?.value === 'remove';
    const weight = Number(form.get('weight') ?? server?.weight);
    const wanted = form.get('order');
    if (!server) editor.send('POST', reason, { server: String(form.get('server')).trim(), weight, backup: form.has('backup') });
    else if (gone) editor.send('DELETE', reason);
    else editor.send('PATCH', reason, { ...(weight !== server.weight ? { weight } : {}), ...(wanted !== order ? { down: wanted === 'down', ...(group.protocol === 'http' ? { drain: wanted === 'draining' } : {}) } : {}) });
  };
  const orders = [['up', 'good', 'Up', 'takes its share'], ['draining', 'leaving', 'Drain', 'only clients that are bound to it'], ['down', 'off', 'Down', 'takes nothing']];
  return h('dialog', { key: `dialog ${group.name} ${server?.id}`, made: (/** @type {HTMLDialogElement} */ d) => d.showModal(), onclose: editor.close, 'aria-labelledby': 'dialog-title' },
    h('form', { onsubmit: submit },
      h('h2', { id: 'dialog-title' }, whole ? plural(siblings.length, 'server') : server?.server ?? 'Add a server'), h('p', { class: 'dim' }, `upstream ${group.name}, on all nodes`),
      resolved ? h('fieldset', null, h('legend', null, 'Apply to'), scope(false, 'This address only'), scope(true, `All addresses of ${line} (${siblings.length})`)) : null,
      server
        ? h('fieldset', { key: `state ${whole}` }, h('legend', null, 'State'), orders.filter(([value]) => value !== 'draining' || group.protocol === 'http').map(([value, grade, word, meaning]) =>
          h('label', { class: 'choice' }, h('input', { type: 'radio', name: 'order', value, checked: value === order }), icon(/** @type {'good'} */ (grade)), h('b', null, word), h('span', { class: 'dim' }, meaning))))
        : h('label', null, 'Address', h('input', { name: 'server', required: true, autofocus: true, placeholder: '10.0.0.3:8080', autocomplete: 'off' })),
      whole ? h('p', { key: 'hint', class: 'dim' }, 'An address that was taken out by itself stays out.') : null,
      address ? null : h('label', { key: 'weight' }, 'Weight', h('input', { type: 'number', name: 'weight', min: 1, max: 65535, required: true, value: server?.weight ?? 1 })),
      server ? null : h('label', { class: 'choice' }, h('input', { type: 'checkbox', name: 'backup' }), 'Backup: takes requests only while the others cannot'),
      h('label', { key: 'reason' }, 'Reason', h('input', { name: 'reason', maxlength: 200, placeholder: 'stands in the record of changes', autocomplete: 'off' })),
      editor.failure ? h('p', { class: 'refused', role: 'alert' }, icon('bad'), editor.failure) : null,
      h('footer', null,
        server && !address ? h('button', { type: 'submit', value: 'remove', class: 'danger', disabled: editor.busy }, 'Remove') : null,
        h('span', null),
        h('button', { type: 'button', onclick: editor.close }, 'Cancel'),
        h('button', { type: 'submit', value: 'save', class: 'primary', disabled: editor.busy }, server ? 'Save' : 'Add'))));
}

/** arrival tells on which nodes a change is in force. @param {Model} model @param {Change} change */
export function arrival(model, change) {
  const nodes = model.nodes.filter((s) => s.node.state !== 'left');
  const there = nodes.filter((s) => s.counters && s.node.applied >= change.index);
  return there.length === nodes.length ? `in force on ${nodes.length === 1 ? 'this node' : `all ${nodes.length} nodes`}` : `in force on ${there.length} of ${nodes.length} nodes`;
}

/** outcome tells of the last change that was made here, which can be taken back. @param {Editor} editor @param {Model} model */
export function outcome(editor, model) {
  const change = editor.made;
  const refused = editor.failure && !editor.open;
  if (!change && !refused) return null;
  return h('aside', { key: 'outcome', class: 'outcome', role: 'status' },
    refused ? [icon('bad'), h('span', null, editor.failure)] : change ? [icon('good'), h('span', null, h('b', null, describe(change)), h('small', null, arrival(model, change)))] : null,
    change?.can_undo && change.action !== 'undo' && !refused ? h('button', { type: 'button', disabled: editor.busy, onclick: () => editor.undo(change) }, 'Undo') : null,
    h('button', { type: 'button', class: 'plain', 'aria-label': 'Close', onclick: () => { editor.failure = ''; editor.dismiss(); } }, '×'));
}

/** describe says what a change did, in words. @param {Change} change */
export function describe(change) {
  const { before, after, server, upstream } = change;
  const where = `${server} of ${upstream}`;
  const back = { undo: 'Undone: ', reset: 'Reset: ', restore: 'Restored: ' }[change.action] ?? '';
  if (!before && after) return `${back}${where} added`;
  if (!after) return `${back}${where} removed`;
  const said = [orderOf(before) !== orderOf(after) ? orderOf(after) : ''];
  for (const name of Object.keys({ ...before, ...after })) {
    if (!['server', 'order', 'drain', 'down'].includes(name) && before?.[name] !== after[name]) said.push(`${name} ${say(before?.[name])} → ${say(after[name])}`);
  }
  return `${back}${where}: ${said.filter(Boolean).join(', ') || 'as before'}`;
}

/** orderOf is what was said about a server. @param {ChangedServer | null} s */
function orderOf(s) {
  if (s?.down || s?.order === 'down') return 'down';
  return s?.drain || s?.order === 'drain' ? 'draining' : 'up';
}

/** @param {unknown} value */
const say = (value) => (value === undefined || value === null ? 'usual' : String(value));
