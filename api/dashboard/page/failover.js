// @ts-check
// The failover report: why each address is on its node, and which other nodes could take it.

import { button, elapsed, empty, panel, status, table, tag } from './components.js';
import { h } from './dom.js';
import { timestamp } from './format.js';
import { poll, refresh } from './poll.js';

/** @import { Severity } from './components.js' */
/** @import { Resource } from './poll.js' */
/** @import { Cluster, ClusterNode, FailoverAddress, FailoverNode, FailoverReport } from './types.d.ts' */

/** @type {Record<FailoverAddress['kind'], string>} */
const kinds = { virtual_ip: 'Virtual IP', cloud: 'Cloud address', bgp: 'BGP routes', dns: 'DNS answers', readiness: 'Readiness' };

/** @type {Record<NonNullable<FailoverNode['can_take']>, [Severity, string]>} */
const answers = { yes: ['good', 'Yes'], no: ['bad', 'No'], unknown: ['warn', 'Unknown'] };

/** requestedChecks counts the clicks on "Check again". */
let requestedChecks = 0;

function checkAgain() {
  requestedChecks++;
  refresh();
}

/** failoverPanel renders the report. The nodes probe their upstreams for it, so it is loaded only if the cluster has changed, or on request.
 * @param {ClusterNode[]} members @param {Cluster} cluster */
export function failoverPanel(members, cluster) {
  // The report follows gossip, where a dead node has no capabilities. The state of one that refuses connections changes seconds earlier.
  const states = members.map((m) => [m.name, m.state, Boolean(m.capabilities?.length)]);
  const version = JSON.stringify([requestedChecks, cluster.quorum, states, cluster.virtual_ips.map((v) => [v.address, v.nodes])]);
  /** @type {Resource<FailoverReport>} */
  const report = poll('weir/2/cluster/failover', { version, until: () => true, optional: true });
  const isChecking = report.loading || report.dueAt === 0;
  const controls = [
    report.loadedAt > 0 && h('span', { class: 'dim' }, `Checked at ${timestamp(report.loadedAt)}`),
    button('Check again', checkAgain, { key: 'check', disabled: isChecking }),
  ];
  if (report.error) return panel('failover', 'Failover', controls, empty(report.error.message));
  if (!report.data) return panel('failover', 'Failover', controls, empty('Loading …'));
  const rows = report.data.addresses.flatMap((a) => a.nodes.map((n) => ({ ...n, kind: a.kind, address: a.address })));
  return panel('failover', 'Failover', controls, table([
    { header: 'Address', kind: 'name', cell: (r) => [h('b', null, r.address ?? kinds[r.kind]), r.address && h('small', null, kinds[r.kind])] },
    { header: 'Node', cell: (r) => [r.node, r.role !== 'standby' && tag(r.role), r.since && h('small', null, elapsed(r.since))] },
    { header: 'Can take over', cell: (r) => (r.can_take ? status(...answers[r.can_take]) : '–') },
    { header: 'Reason', cell: (r) => r.reason ?? '–' },
  ], rows, (r) => `${r.kind} ${r.address} ${r.node}`));
}
