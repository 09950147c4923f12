// @ts-check
// The cluster: nodes, virtual IPs, failover, BGP sessions, certificates, TLS handshakes and resolvers.

import { elapsed, matchesSearch, missingNodes, numberColumn, offset, pageSize, pager, panel, searchBox, severities, status, table, tag, tiles } from './components.js';
import { connections, currentRates, health, isAlive, nodeAPI, nodes } from './data.js';
import { h } from './dom.js';
import { failoverPanel } from './failover.js';
import { count, duration, percent, rate, sum, timestamp } from './format.js';
import { poll } from './poll.js';
import { resolverPanel } from './zones.js';

/** @import { Severity } from './components.js' */
/** @import { BGPSession, Certificate, Cluster, ClusterNode, VirtualIP, View } from './types.d.ts' */

/** nodeStates maps the API's node states to the names that "weir cluster members" prints. @type {Record<ClusterNode['state'], [Severity, string]>} */
const nodeStates = { up: ['good', 'Alive'], starting: ['wait', 'Starting'], impaired: ['bad', 'Impaired'], draining: ['draining', 'Draining'], unreachable: ['bad', 'Unreachable'], left: ['bad', 'Unreachable'] };

/** @returns {View} */
export function cluster() {
  /** @type {Cluster | undefined} */
  const info = poll('weir/2/cluster').data;
  const members = nodes();
  return {
    title: 'Cluster', content: [
      info?.name && tiles([
        ['Name', info.name], ['Nodes alive', `${members.filter(isAlive).length} of ${members.filter((m) => !m.replaced).length}`], ['Leader', info.leader ?? h('span', { class: 'bad' }, 'none')],
        ['Quorum', info.quorum ? 'yes' : h('span', { class: 'bad' }, 'lost')],
      ]),
      nodePanel(members),
      info && virtualIPPanel(info.virtual_ips),
      info?.name && members.length > 0 && failoverPanel(members, info),
      bgpPanel(),
      certificatePanel(),
      h('div', { key: 'more', class: 'columns' }, handshakePanel(members), resolverPanel()),
    ],
  };
}

/** @param {ClusterNode[]} members */
function nodePanel(members) {
  const series = currentRates({ by: 'node' }) ?? [];
  return panel('nodes', 'Nodes', null, table([
    { header: 'Node', kind: 'name', cell: (n) => [h('b', null, n.name), n.self && tag('this node'), n.witness && tag('witness'), h('small', null, n.address)] },
    { header: 'State', kind: 'state', cell: (n) => status(...nodeStates[n.state], !isAlive(n) && [n.state === 'left' && 'shut down, ', elapsed(n.since)]) },
    { header: 'Role', cell: (n) => (n.standalone ? 'standalone' : n.role) },
    { header: 'Version', cell: (n) => [n.info?.version || '–', n.info?.build && h('small', null, n.info.build)] },
    { header: 'Configuration', cell: configuration, sort: (n) => Date.parse(n.info?.config_loaded ?? '') },
    numberColumn('Rate', (n) => (isAlive(n) ? sum(series.filter((s) => s.node === n.name), (s) => s.rate) : null), rate),
    numberColumn('Connections', connections, count, { minor: true }),
    numberColumn('Uptime', (n) => n.info?.uptime_ms || null, duration, { minor: true }),
  ], members, (n) => `${n.name} ${n.address}`));
}

/** @param {ClusterNode} n */
function configuration(n) {
  if (n.witness) return '–';
  if (n.config_diff) return status('warn', 'Differs from this node', n.config_diff);
  const loaded = n.info?.config_loaded;
  return loaded ? `loaded ${duration(Date.now() - Date.parse(loaded))} ago` : '–';
}

/** @param {VirtualIP[]} list */
const virtualIPPanel = (list) => list.length > 0 && panel('virtual-ips', 'Virtual IPs', null, table([
  { header: 'Address', kind: 'name', cell: (v) => h('b', null, v.address) },
  { header: 'Held by', kind: 'state', cell: (v) => holders(v) },
], list, (v) => v.address));

/** holders renders the nodes that hold a virtual IP, and the failures of its hook on any node. @param {VirtualIP} v */
function holders(v) {
  const failures = (health().data?.problems ?? []).filter((p) => p.id === `virtual_ip_hook_failed/${p.object}/${v.address}`);
  const severity = severityOfObject(v.address);
  return status(v.nodes.length === 0 ? 'bad' : severity === 'good' && failures.length > 0 ? 'warn' : severity,
    v.nodes.join(', ') || 'no node', v.problem, ...failures.map((p) => `hook failed on ${p.object}: ${p.cause}`));
}

/** bgpPanel lists the BGP sessions of all nodes. */
function bgpPanel() {
  const response = poll('weir/2/bgp/sessions', { interval: 5000, optional: true }).data;
  /** @type {BGPSession[]} */
  const list = response?.sessions ?? [];
  const state = (/** @type {BGPSession} */ s) =>
    s.state === 'established' ? status('good', 'Established', elapsed(s.since)) : status('bad', 'Down', elapsed(s.since));
  return list.length > 0 && panel('bgp', 'BGP sessions', null, table([
    { header: 'Node', kind: 'name', cell: (s) => h('b', null, s.node) },
    { header: 'Neighbor', cell: (s) => [s.neighbor, h('small', null, `AS ${s.as}`)] },
    { header: 'Session', kind: 'state', cell: state },
    { header: 'Announced', cell: (s) => [s.announced.join(', ') || '–', s.withdrawn_reason && h('small', null, s.withdrawn_reason)] },
    {
      header: 'Last error', sort: (s) => Date.parse(s.last_error?.time ?? ''),
      cell: (s) => (s.last_error ? [s.last_error.text, h('small', null, timestamp(s.last_error.time))] : '–'),
    },
  ], list, (s) => `${s.node} ${s.neighbor}`), missingNodes(response?.missing));
}

/** severityOfObject returns the severity of the worst problem that the health summary reports for an object. @param {string} object */
const severityOfObject = (object) => severities[health().data?.problems?.find((p) => p.object === object)?.severity ?? 'ok'];

/** certificatePanel lists the server certificates, earliest expiry first. */
function certificatePanel() {
  const response = poll('weir/2/certificates', { interval: 15000 }).data;
  /** @type {Certificate[]} */
  const list = response?.certificates ?? [];
  const rows = [...Map.groupBy(list, (c) => `${c.file} ${c.not_after} ${c.last_error} ${c.unused}`)].map(([key, same]) => ({ ...same[0], key, names: same[0].names ?? [], nodes: same.map((c) => c.node) }))
    .filter((c) => matchesSearch(`${c.names.join(' ')} ${c.file}`));
  const countdown = (/** @type {string} */ at, /** @type {string} */ past) =>
    h('time', { datetime: at, title: timestamp(at) }, Date.parse(at) < Date.now() ? past : `in ${duration(Date.parse(at) - Date.now())}`);
  const renewal = (/** @type {Certificate} */ c) => {
    if (c.unused) return 'unused';
    if (c.renewal_requested) return 'requested';
    return c.next_renewal ? countdown(c.next_renewal, 'due') : c.source === 'acme' ? 'due' : 'manual';
  };
  /** @type {number} */
  const onDemand = response?.on_demand ?? 0;
  const onDemandNote = onDemand > 0 && h('p', { key: 'on-demand', class: 'note' }, `On-demand certificates: ${count(onDemand)}; "weir cert on-demand" lists them.`);
  if (list.length === 0) return onDemandNote && panel('certificates', 'Certificates', null, onDemandNote);
  return panel('certificates', 'Certificates', searchBox('Search certificates'), table([
    { header: 'Names', kind: 'name', cell: (c) => [h('b', { title: c.names.join(', ') }, c.names.slice(0, 3).join(', ') || 'not added', c.names.length > 3 && ', …'), h('small', null, c.file)] },
    {
      header: 'Expires', kind: 'state', sort: (c) => Date.parse(c.not_after ?? ''),
      cell: (c) => status(severityOfObject(c.file), c.not_after && !c.pending ? countdown(c.not_after, 'expired') : 'pending', c.last_error),
    },
    { header: 'Issuer', minor: true, cell: (c) => c.issuer },
    { header: 'Nodes', cell: (c) => c.nodes.join(', ') },
    { header: 'Next renewal', minor: true, cell: renewal, sort: (c) => Date.parse(c.next_renewal ?? '') },
  ], rows, (c) => c.key, { first: offset(), size: pageSize }), pager(rows.length), onDemandNote, missingNodes(response?.missing));
}

/** handshakePanel lists the TLS handshakes with clients, by node. @param {ClusterNode[]} members */
function handshakePanel(members) {
  const rows = members.filter(isAlive).map((n) => ({ name: n.name, ...nodeAPI(n, 'ssl').data })).filter((n) => n.handshakes + n.handshakes_failed > 0);
  return rows.length > 0 && panel('tls', 'TLS handshakes', null, table([
    { header: 'Node', kind: 'name', cell: (n) => h('b', null, n.name) },
    numberColumn('Handshakes', (n) => n.handshakes, count),
    numberColumn('Resumed', (n) => n.session_reuses / n.handshakes, (share) => percent(share, 1)),
    numberColumn('Failed', (n) => n.handshakes_failed, count),
  ], rows, (n) => n.name));
}
