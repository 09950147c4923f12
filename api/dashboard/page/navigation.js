// @ts-check
// The current view and its settings. They are stored in the URL fragment, as in #routes?range=1h&search=api, so that
// every view can be bookmarked and shared.

import { query } from './api.js';
import { refresh } from './poll.js';

/** @import { Params } from './types.d.ts' */

/** ranges has the length of each time range, and the time that one point of its charts covers. */
export const ranges = new Map([
  ['5m', { minutes: 5, step: '5s' }], ['15m', { minutes: 15, step: '20s' }], ['1h', { minutes: 60, step: '1m' }],
  ['6h', { minutes: 360, step: '5m' }], ['24h', { minutes: 1440, step: '20m' }],
]);

/** currentView returns the name of the current view. */
export const currentView = () => location.hash.slice(1).split('?')[0];

const params = () => new URLSearchParams(location.hash.replace(/^[^?]*/, ''));

/** param returns a setting of the current view, or "". @param {string} name */
export const param = (name) => params().get(name) ?? '';

/** range returns the selected time range. */
export const range = () => (ranges.has(param('range')) ? param('range') : '5m');

/** href returns the URL of a view, with the selected time range. @param {string} view @param {Params} [settings] */
export const href = (view, settings) => `#${view}?${query({ ...settings, range: param('range') })}`.replace(/\?$/, '');

/** setParams changes settings of the current view and returns to its first page. It adds no entry to the browser history. @param {Params} settings */
export function setParams(settings) {
  history.replaceState(null, '', `#${currentView()}?${query({ ...Object.fromEntries(params()), offset: '', ...settings })}`);
  refresh();
}

addEventListener('hashchange', () => {
  scrollTo(0, 0);
  refresh();
});
