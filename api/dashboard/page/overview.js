// @ts-check
// The overview: the cluster's health summary as the API reports it, total traffic, and the top of the other views.

import { icon, link, panel, severities, tiles } from './components.js';
import { connections, health, history, isAlive, nodes, servers } from './data.js';
import { h } from './dom.js';
import { eventList } from './events.js';
import { count, duration, plural, sum, timestamp } from './format.js';
import { href, range } from './navigation.js';
import { recentRolls } from './rolls.js';
import { busiestRoutes } from './routes.js';
import { gapNote, trafficCharts, trafficTiles } from './traffic.js';
import { serverCount } from './upstreams.js';

/** @import { Health, Problem, View } from './types.d.ts' */

const maxProblems = 8; // listed without a click

/** @returns {View} */
export function overview() {
  const total = history({ kind: 'total' });
  const upstreams = servers({ limit: 0 }).data?.upstreams ?? [];
  const members = nodes();
  const has = (/** @type {string} */ protocol) => total?.series.some((s) => s.protocol === protocol);
  const protocol = has('stream') && !has('http') ? 'stream' : 'http';
  return {
    title: 'Overview', ranged: true, content: [
      summary(),
      recentRolls(),
      tiles([
        ['Nodes alive', link(href('cluster'), `${members.filter(isAlive).length} of ${members.filter((m) => !m.replaced).length}`)],
        upstreams.length > 0 && ['Servers up', link(href('upstreams'), `${count(sum(upstreams, (u) => u.states.up ?? 0))} of ${count(sum(upstreams, serverCount))}`)],
        ['Connections', count(sum(members, (n) => connections(n) ?? 0))],
        ...trafficTiles(total, protocol),
      ]),
      trafficCharts(total, protocol),
      protocol === 'http' && has('stream') && trafficCharts(total, 'stream'),
      gapNote(total),
      panel('busiest', 'Busiest routes', link(href('routes'), 'All routes'), busiestRoutes(5)),
      panel('latest', 'Latest events', link(href('events'), 'All events'), eventList({ range: range(), limit: 5 })),
    ],
  };
}

/** headline returns the health summary in a few words. @param {Health} status */
export const headline = (status) => (status.healthy ? 'Healthy' : plural(status.problems?.length ?? 0, 'problem'));

/** summary renders the problems and notices. It renders nothing while they cannot be fetched, because they may be outdated. */
function summary() {
  const { data: status, error } = health();
  if (!status || error) return null;
  const problems = status.problems ?? [];
  const notices = status.notices ?? [];
  return h('section', { key: 'health', id: 'health', class: `health card ${severities[status.severity]}` },
    icon(severities[status.severity]),
    h('div', null,
      h('h2', { 'aria-live': 'polite' }, headline(status)),
      status.healthy && h('p', { class: 'dim' }, 'No problems with traffic, upstreams, nodes or certificates.'),
      h('ul', null, problems.slice(0, maxProblems).map(problem)),
      collapsed('problems', `${count(problems.length - maxProblems)} more`, problems.slice(maxProblems)),
      collapsed('notices', plural(notices.length, 'notice'), notices)));
}

/** @param {string} key @param {string} label @param {Problem[]} list */
const collapsed = (key, label, list) => list.length > 0 && h('details', { key }, h('summary', null, label), h('ul', null, list.slice(0, 200).map(problem)),
  list.length > 200 && h('p', { class: 'dim' }, 'Run "weir status" to see the rest.'));

/** @param {Problem} p */
function problem(p) {
  const start = p.since && `since ${timestamp(p.since)} (${duration(Date.now() - Date.parse(p.since))})`;
  return h('li', { key: p.id }, icon(severities[p.severity], p.severity), h('div', null,
    link(viewOf(p), p.text), ' ', h('span', { class: 'dim' }, [start, p.nodes?.length && `on ${p.nodes.join(', ')}`].filter(Boolean).join(' ')),
    p.cause && h('p', null, p.cause),
    p.action && h('p', { class: 'dim' }, `Suggested action: ${p.action}`)));
}

/** viewOf returns the URL of the view that shows a problem's object. @param {Problem} p */
function viewOf({ component, object = '' }) {
  const name = object.replace(/^stream\//, '');
  if (component === 'traffic') return href('routes', { search: name });
  return component === 'upstream' ? href('upstreams', { search: name }) : href('cluster');
}
