// @ts-check
// The API paths that several views read.

import { encode, query } from './api.js';
import { range, ranges } from './navigation.js';
import { poll, setClusterSize } from './poll.js';

/** @import { Resource } from './poll.js' */
/** @import { Access, ClusterNode, Health, History, Member, Params, Series, ServerErrorHistory, ServerPage } from './types.d.ts' */

/** health is also how the page detects that its own node is unreachable. @returns {Resource<Health>} */
export function health() {
  /** @type {Resource<Health>} */
  const resource = poll('weir/2/health', { interval: 1000, timeout: 6000, optional: true, background: true });
  setClusterSize(resource.data?.nodes.length ?? 1);
  return resource;
}

/** standaloneName is what the API calls a standalone node, except in the list of nodes. */
const standaloneName = 'weir';

/** @returns {ClusterNode[]} */
export function nodes() {
  /** @type {Member[]} */
  const members = poll('weir/2/nodes?info=true').data ?? [];
  return members.map((m) => ({ ...m, name: m.name ?? standaloneName, standalone: Boolean(m.self) && !m.name }));
}

/** selfNode returns the node that serves the page, once it is known. */
export const selfNode = () => nodes().find((n) => n.self);

/** isAlive reports whether a node can be queried. @param {ClusterNode} node */
export const isAlive = (node) => node.state !== 'unreachable' && node.state !== 'left';

/** history returns the selected series over the selected time range. @param {Params} selector @returns {History | undefined} */
export const history = (selector) => pollRange(`weir/2/history?${query(selector)}`, false);

/** serverErrors returns the servers that had errors in the selected time range. @param {Params} selector
 * @returns {ServerErrorHistory | undefined} */
export const serverErrors = (selector) => pollRange(`weir/2/history/server-errors?${query(selector)}`, true);

/** @param {string} path @param {boolean} optional */
function pollRange(path, optional) {
  const params = { range: range(), step: ranges.get(range())?.step };
  return poll(path, { params, optional, interval: range() === '5m' ? 2000 : 10000 }).data;
}

const rateSeconds = 10;

/** currentRates returns the selected series that had requests in the last seconds, with their rate. @param {Params} selector
 * @returns {(Series & { rate: number })[] | undefined} */
export function currentRates(selector) {
  /** @type {History | undefined} */
  const recent = poll(`weir/2/history?${query({ ...selector, range: `${rateSeconds}s`, columns: 'requests' })}`).data;
  return recent?.series.map((s) => ({ ...s, rate: s.total.requests / rateSeconds }));
}

/** @returns {Resource<Access>} */
export const accessState = () => poll('weir/2/access', { interval: 2000, optional: true });

/** access tells what the user may do, once that is known. */
export const access = () => accessState().data;

/** servers returns a page of servers. The retained responses span about ten seconds by default. @param {Params} selector @param {Params} [params] @param {number} [keep] @returns {Resource<ServerPage>} */
export const servers = (selector, params, keep = 6) => poll(`weir/2/servers?${query(selector)}`, { params, keep });

/** nodeAPI polls a path of one node's NGINX Plus API. @param {ClusterNode} node @param {string} path @returns {Resource<any>} */
export const nodeAPI = (node, path) => poll(`${node.self ? '' : `weir/2/nodes/${encode(node.name)}/`}9/${path}`, { interval: 5000, keep: 2, optional: true });

/** connections returns the number of open client connections of a node. @param {ClusterNode} node @returns {number | undefined} */
export function connections(node) {
  const c = isAlive(node) ? nodeAPI(node, 'connections').data : undefined;
  return c && c.active + c.idle;
}
