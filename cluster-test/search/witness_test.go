package search

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/node/admin"
)

// The witness is not among run.nodes, which are those that serve clients. It has its own operations, and counts only for the quorum.

func hasWitness(s settings) bool { return s.is("witness", "on") && s.number("nodes") > 1 }

func numMachines(s settings) int {
	if hasWitness(s) {
		return s.number("nodes") + 1
	}
	return s.number("nodes")
}

func witnessOperations() map[string]operation {
	links := words("peers peers peers raft-port udp one-peer disk")
	modes := words("dead dead refusing slow no-input no-output flapping")
	restart := func(r *run, method string) {
		r.stopWitness(method)
		r.startWitness()
	}
	stoppedWitness := func(r *run) []*node { return filter(r.witnesses, func(w *node) bool { return !w.IsRunning() }) }
	return map[string]operation{
		"stop-witness":    {followUpWeight: 1, parameters: []choices{stopMethods}, suits: hasWitness, prepare: onWitness((*run).stopWitness)},
		"restart-witness": {weight: 3, parameters: []choices{stopMethods}, suits: hasWitness, prepare: onWitness(restart)},
		"start-witness":   {followUpWeight: 1, suits: hasWitness, prepare: onFirst(stoppedWitness, func(r *run, _ *node) { r.startWitness() })},
		"break-witness":   {followUpWeight: 1, parameters: []choices{links, modes}, suits: hasWitness, prepare: (*run).prepareWitnessFault},
	}
}

// members returns the nodes and the witness.
func (r *run) members() []*node { return slices.Concat(r.nodes, r.witnesses) }

// votingMembers returns the running members that no fault keeps from voting.
func (r *run) votingMembers() []*node {
	return filter(r.members(), func(n *node) bool { return n.isUp() && r.has(n, vote) })
}

// configureWitness gives a machine the sites of the others, which it must ignore.
func (r *run) configureWitness(machine *nodetest.Node) *node {
	w := &node{Node: machine, locality: "witness"}
	w.EnablePowerCuts()
	w.MainConf = "locality " + w.locality + ";"
	w.ClusterLines = "witness;"
	w.HTTP = "server { listen 80; listen 81; return 200 witness; }"
	w.WriteConf()
	r.witnesses = append(r.witnesses, w)
	return w
}

func onWitness(action func(r *run, method string)) func(*run, []string) *plan {
	return func(r *run, args []string) *plan {
		if !r.witnesses[0].isUp() {
			return nil
		}
		return planOf(func() { action(r, args[0]) })
	}
}

func (r *run) stopWitness(method string) {
	w := r.witnesses[0]
	w.stopped = true
	r.disturbResets()
	r.promises.witnessChanged(w)
	mayHang := !r.has(w, store)
	r.observeWhile(func() { w.stopBy(method, mayHang) })
}

// startWitness does nothing if the cluster has no stopped witness.
func (r *run) startWitness() {
	for _, w := range filter(r.witnesses, func(w *node) bool { return !w.IsRunning() }) {
		r.promises.witnessChanged(w)
		w.powerOnAndLaunch()
		r.logf("  %s starts", w)
	}
}

func (r *run) prepareWitnessFault(args []string) *plan {
	if len(r.faults) >= maxFaults || !r.witnesses[0].isUp() {
		return nil
	}
	f := &fault{dependency: dependencies()[args[0]], name: args[0], mode: args[1], nodes: r.witnesses}
	return planOf(func() {
		r.promises.witnessChanged(f.nodes...)
		r.promises.hasFlapped = r.promises.hasFlapped || f.mode == "flapping"
		r.faults = append(r.faults, f)
		r.inject(f)
		r.connectionsMeetFault(f)
	})
}

// witnessChanged notes that the witness cannot vote for a while. In a healthy cluster, that lets no request fail and moves no address.
func (p *promises) witnessChanged(w ...*node) { p.nodesChangedAsPlanned(w...) }

// checkWitness checks that the witness of a repaired cluster neither serves nor leads.
func (r *run) checkWitness() {
	for _, w := range r.witnesses {
		if response := getLocally(w, "/"); !strings.Contains(response, "refused") {
			r.violate(clientsServed, "the witness responds to clients: %s", response)
		}
		leads := func() bool { return r.clusterStatus(w).Role == admin.RoleLeader }
		if leads() {
			r.observeFor(3 * time.Second)
		}
		if leads() {
			r.violate(truthfulStatus, "the status is healthy, but the witness leads")
		}
	}
}
