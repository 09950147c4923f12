// @ts-check
// Entry point: the frame around the current view. Every update renders the whole page again.

import { account, signIn, signInAgain } from './account.js';
import { loginRequired, unauthorized } from './api.js';
import { audit } from './audit.js';
import { cluster } from './cluster.js';
import { button, empty, icon, panel, severities } from './components.js';
import { config } from './config.js';
import { accessState, health, nodes, selfNode } from './data.js';
import { h } from './dom.js';
import { dialog, toast, updateWriteAccess } from './edit.js';
import { events } from './events.js';
import { duration, timestamp } from './format.js';
import { keyvals } from './keyvals.js';
import { currentView, href, range, ranges, setParams } from './navigation.js';
import { headline, overview } from './overview.js';
import { errors, start } from './poll.js';
import { releases } from './releases.js';
import { requests } from './requests.js';
import { routes } from './routes.js';
import { upstreams } from './upstreams.js';

/** @import { Child, View } from './types.d.ts' */

const views = [
  { name: 'overview', label: 'Overview', render: overview },
  { name: 'routes', label: 'Routes', render: routes },
  { name: 'upstreams', label: 'Upstreams', render: upstreams },
  { name: 'releases', label: 'Releases', render: releases },
  { name: 'cluster', label: 'Cluster', render: cluster },
  { name: 'config', label: 'Configuration', render: config },
  { name: 'requests', label: 'Requests', render: requests },
  { name: 'keyvals', label: 'Key-value', render: keyvals },
  { name: 'events', label: 'Events', render: events },
  { name: 'audit', label: 'Audit', render: audit },
];

/** @returns {Child[]} */
function page() {
  // Request nothing else until the API has admitted the user, because each refusal is an entry in the audit log.
  const { data: rights, error: refusal } = accessState();
  if (refusal?.code === unauthorized) return accessPage(signIn(refusal));
  if (refusal?.code === loginRequired) return accessPage(signInAgain());
  if (refusal?.status === 403) return accessPage({ title: 'Access denied', content: [panel('denied', 'The API refuses you', null, empty(refusal.message))] });
  return rights || refusal ? viewPage() : [];
}

/** @returns {Child[]} */
function viewPage() {
  updateWriteAccess();
  const current = views.find((v) => v.name === currentView()) ?? views[0];
  const { data: status, error } = health();
  const self = selfNode();
  const view = current.render();
  const state = error ? 'Disconnected' : status ? headline(status) : 'Connecting';
  document.title = `${error || status?.healthy === false ? `${state} · ` : ''}${current.label} · weir`;
  return [
    h('header', { key: 'top', class: 'top' },
      brand(),
      h('nav', { 'aria-label': 'Views' }, views.map((v) => h('a', { href: href(v.name), 'aria-current': v === current && 'page' }, v.label))),
      h('span', { class: 'dim self', title: 'The node that serves this page' }, self && !self.standalone && self.name),
      account(),
      h('a', { id: 'status', href: href('overview') }, icon(error ? 'bad' : status ? severities[status.severity] : 'wait'), state),
      button('◐', toggleTheme, { class: 'theme', 'aria-label': 'Toggle dark mode', title: 'Toggle dark mode' })),
    error ? disconnected() : errors().map((text) => banner(text, h('b', null, 'Some data could not be loaded. '), text)),
    h('main', { key: current.name, class: error && 'stale' },
      h('div', { key: 'heading', class: 'heading' },
        h('div', null, view.parent && h('nav', { 'aria-label': 'Breadcrumb' }, view.parent), h('h1', null, view.title)),
        view.ranged && h('div', { class: 'ranges', role: 'group', 'aria-label': 'Time range' },
          [...ranges.keys()].map((r) => button(r, () => setParams({ range: r }), { 'aria-pressed': String(r === range()) })))),
      view.content),
    toast(),
    dialog(),
  ];
}

const brand = () => h('a', { class: 'brand', href: href('overview') }, h('img', { src: '?icon.svg', alt: '', width: 24, height: 24 }), 'weir');

/** accessPage replaces the whole page while the API refuses the user, so that no data stays on the screen. @param {View} view */
function accessPage(view) {
  document.title = `${view.title} · weir`;
  return [h('main', { key: 'access', class: 'access' }, brand(), h('h1', null, view.title), view.content)];
}

/** @param {string} key @param {Child[]} text */
const banner = (key, ...text) => h('div', { key, class: 'banner', role: 'alert' }, icon('bad'), h('p', null, text));

/** disconnected explains that the node that served the page no longer responds. */
function disconnected() {
  const { error, loadedAt } = health();
  const self = selfNode();
  const others = nodes().filter((n) => !n.self && !n.witness).map((n) => n.name);
  const subject = self && !self.standalone ? `Node ${self.name}, which serves this page,` : 'weir';
  return banner('disconnected', h('b', null, error?.status === 0 ? `${subject} is unreachable. ` : `Cannot load the health summary: ${error?.message}. `),
    loadedAt > 0 && h('span', { 'aria-live': 'off' }, `The data below is from ${timestamp(loadedAt)}, ${duration(Date.now() - loadedAt)} ago. `),
    'Reconnecting automatically.', others.length > 0 && ` The dashboard of another node (${others.join(', ')}) may have current data.`);
}

function toggleTheme() {
  const { dataset } = document.documentElement;
  const dark = dataset.theme ? dataset.theme === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches;
  dataset.theme = dark ? 'light' : 'dark';
  localStorage.setItem('theme', dataset.theme);
}

document.documentElement.dataset.theme = localStorage.getItem('theme') ?? '';
document.addEventListener('keydown', (e) => {
  const search = /** @type {HTMLElement | null} */ (document.querySelector('input[type="search"]'));
  if (e.key !== '/' || !search || document.querySelector('dialog') || e.target instanceof HTMLInputElement) return;
  e.preventDefault(); // do not type the slash into the search box
  search.focus();
});
start(page);
