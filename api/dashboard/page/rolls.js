// @ts-check
// The progress of "weir upstream roll".

import { link, panel, status } from './components.js';
import { h } from './dom.js';
import { count, duration, timestamp } from './format.js';
import { href } from './navigation.js';
import { poll } from './poll.js';

/** @import { Severity } from './components.js' */

/** @typedef {'running' | 'succeeded' | 'failed' | 'abandoned'} RollState */
/** @typedef {{ addresses: string[], phase: string, reason?: string }} RollServer */
/**
 * @typedef {{ upstream: string, id: string, state: RollState, reason?: string, actor: string, started_at: string, updated_at: string,
 *   total: number, phases: Record<string, number>, current: RollServer[] }} Roll
 */

/** @type {Record<RollState, [Severity, string]>} */
const states = { running: ['wait', 'Running'], succeeded: ['good', 'Succeeded'], failed: ['bad', 'Failed'], abandoned: ['warn', 'Abandoned'] };

/** phases are in the order of the progress bar. @type {Record<string, Severity>} */
const phases = {
  restarted: 'good', reverted: 'info', failed: 'bad', reverting: 'draining', starting: 'draining', restarting: 'draining', stopping: 'draining',
  closing: 'draining', draining: 'draining', skipped: 'off', pending: 'off',
};

const recentMS = 10 * 60000;
const maxPanels = 5;

/** load returns the last roll of each upstream. @returns {Roll[]} */
const load = () => poll('weir/2/rolls', { interval: 1000, optional: true }).data ?? [];

/** recentRolls renders the rolls that are running or have just ended, the newest first. */
export const recentRolls = () => load().filter((r) => r.state === 'running' || Date.now() - Date.parse(r.updated_at) < recentMS)
  .sort((a, b) => Date.parse(b.started_at) - Date.parse(a.started_at)).slice(0, maxPanels).map(rollPanel);

/** lastRoll renders the last roll of an upstream. @param {string} protocol @param {string} name */
export const lastRoll = (protocol, name) => load().filter((r) => r.upstream === (protocol === 'stream' ? `stream/${name}` : name)).map(rollPanel);

/** @param {Roll} r */
function rollPanel(r) {
  const [severity, label] = states[r.state] ?? ['info', r.state];
  const name = r.upstream.replace(/^stream\//, '');
  const target = href('upstreams', { protocol: name === r.upstream ? 'http' : 'stream', name });
  const present = Object.keys(phases).filter((phase) => r.phases[phase]);
  const counts = present.map((phase) => `${count(r.phases[phase])} ${phase}`).join(', ');
  const end = r.state === 'running' ? `running for ${duration(Math.max(0, Date.now() - Date.parse(r.started_at)))}`
    : `${r.state === 'abandoned' ? 'last report' : 'ended'} at ${timestamp(r.updated_at)}`;
  return panel(`roll-${r.id}`, ['Roll of ', link(target, r.upstream)], null,
    h('div', { key: 'progress', class: 'release' },
      status(severity, [h('b', null, label), `: ${count(r.phases.restarted ?? 0)} of ${count(r.total)} servers restarted`], r.reason,
        `Started by ${r.actor} at ${timestamp(r.started_at)}, ${end}`),
      h('div', { class: 'roll-progress' },
        h('span', { class: 'bar' }, present.map((phase) => h('i', { key: phase, class: phase === 'pending' ? phase : phases[phase], css: { 'flex-grow': r.phases[phase] } }))),
        h('small', { class: 'dim' }, counts))),
    r.current.length > 0 && h('ul', { key: 'servers', class: 'roll-servers' }, r.current.map((s) => h('li', { key: s.addresses.join() },
      status(phases[s.phase] ?? 'wait', s.addresses.join(', '), `${r.state === 'abandoned' ? 'was ' : ''}${s.phase}`, s.reason)))));
}
