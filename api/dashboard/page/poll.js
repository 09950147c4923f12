// @ts-check
// Loads the data of the current view. A view calls poll for each API path that it reads while it renders. The path is
// then fetched periodically, until a render no longer reads it.

import { APIError, get, query } from './api.js';
import { render } from './dom.js';

/** @import { Child, Params } from './types.d.ts' */

/**
 * @typedef {object} Options
 * @property {Params} [params] further parameters; when they change, the old data stays until the new data arrives
 * @property {number} [interval] minimum milliseconds between requests; longer if the API is slow or the cluster is large
 * @property {(data: any) => boolean} [until] stop polling after a response for which it returns true
 * @property {string} [version] the path is fetched again when this changes
 * @property {number} [timeout] in milliseconds
 * @property {number} [keep] how many responses to retain, for rates
 * @property {boolean} [optional] the view handles errors itself
 * @property {boolean} [background] poll even while the tab is hidden
 */

/** nodesPerInterval is the number of nodes for which polls wait one interval, because most paths make the node query all others. */
const nodesPerInterval = 25;
let slowdown = 1;

/** setClusterSize spaces all polls further in a large cluster. @param {number} nodes */
export function setClusterSize(nodes) {
  slowdown = Math.max(1, Math.ceil(nodes / nodesPerInterval));
}

/** Resource is the state of one polled path. @template T */
export class Resource {
  /** @type {T | undefined} */ data;
  /** @type {{ at: number, data: T }[]} */ recent = []; // oldest first
  /** @type {APIError | undefined} */ error;
  /** @type {Options} */ options = {};
  loadedAt = 0;
  dueAt = 0;
  url = '';
  loading = false;
  used = true;

  async load() {
    const { url, options: { interval = 2000, timeout, keep = 0, until } } = this;
    const startedAt = Date.now();
    this.loading = true;
    this.dueAt = Infinity;
    try {
      this.data = /** @type {T} */ (await get(url, timeout));
      this.error = undefined;
      this.loadedAt = Date.now();
      this.recent = keep ? [...this.recent, { at: this.loadedAt, data: this.data }].slice(-keep) : [];
    } catch (e) {
      if (!(e instanceof APIError)) throw e;
      this.error = e;
    }
    this.loading = false;
    const wait = this.error ? Math.min(interval, 2000) : Math.max(slowdown * interval, 3 * (Date.now() - startedAt));
    const done = !this.error && until?.(this.data);
    if (this.dueAt === Infinity && !done) this.dueAt = Date.now() + wait; // unless it was invalidated in the meantime
    refresh();
  }
}

/** @type {Map<string, Resource<any>>} */
const resources = new Map();

/** poll returns the current state of a path under the API location. @param {string} path @param {Options} [options] @returns {Resource<any>} */
export function poll(path, options = {}) {
  const resource = resources.get(path) ?? new Resource();
  resources.set(path, resource);
  const params = query(options.params ?? {});
  const url = params ? `${path}${path.includes('?') ? '&' : '?'}${params}` : path;
  if (url !== resource.url || options.version !== resource.options.version) resource.dueAt = 0;
  return Object.assign(resource, { url, options, used: true });
}

/** errors returns the distinct error messages of the paths that the current render has read. */
export function errors() {
  const required = [...resources.values()].filter((r) => r.used && !r.options.optional);
  return [...new Set(required.flatMap(({ error }) => (error ? [error.message] : [])))];
}

/** reload fetches all paths again, as after a change. */
export function reload() {
  for (const resource of resources.values()) resource.dueAt = 0;
  refresh();
}

function loadDue() {
  for (const r of resources.values()) {
    if (!r.loading && r.dueAt <= Date.now() && (!document.hidden || r.options.background)) r.load();
  }
}

/** @type {() => Child[]} */
let page = () => [];
let renderPending = false;

/** start renders the page now and after every update. @param {() => Child[]} renderPage */
export function start(renderPage) {
  page = renderPage;
  setInterval(loadDue, 250);
  refresh();
}

/** refresh schedules a render. It uses a timer because a hidden tab gets no animation frames, but has a title to update. */
export function refresh() {
  if (renderPending) return;
  renderPending = true;
  setTimeout(() => {
    renderPending = false;
    for (const resource of resources.values()) resource.used = false;
    render(document.body, page());
    for (const [path, resource] of resources) if (!resource.used) resources.delete(path);
    loadDue();
  }, 16);
}
