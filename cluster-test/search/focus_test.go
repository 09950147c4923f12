package search

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// focus makes the conditions of one subject likely to meet. A history takes most of its steps and faults from one, and the others from all.
type focus struct {
	settings     map[string]choices // in place of settingValues
	operations   choices
	dependencies choices
	plots        choices // half of the histories follow one, or all if there are no operations
}

func words(text string) choices { return strings.Fields(text) }

const clusterLinks = "peers peers peers network raft-port one-peer udp"

func focuses() []focus { return slices.Concat(mainFocuses(), otherFocuses(), rareStateFocuses()) }

// mainFocuses are listed as often as they should be drawn.
func mainFocuses() []focus {
	addresses := focus{
		settings:     map[string]choices{"entry": words("arp cloud"), "nodes": words("2 2 3 3 3 3 4 5")},
		operations:   words("break break break outage stop stop stop restart drain drain replace"),
		dependencies: words("peers peers peers peers segment segment network network clients inner-network one-peer hook"),
		plots:        failoverPlots(),
	}
	sessions := focus{
		settings:     map[string]choices{"sticky": words("learn"), "entry": words("arp cloud dns ready")},
		operations:   words("login login stop stop restart restart restart-each break break replace grow"),
		dependencies: words(clusterLinks + " backends backends backends"),
		plots:        plotsAround("login"),
	}
	changes := focus{
		operations:   words("set-key set-keys set-keys add-server delete-key close-server churn break break stop restart recover transfer replace"),
		dependencies: words(clusterLinks + " disk disk"),
		plots:        plotsAround("set-key|set-keys|add-server|close-server|churn"),
	}
	discovery := focus{
		settings:     map[string]choices{"discovery": words("srv srv host")},
		operations:   words("mislead mislead add-backend move-backend move-backend retire-backend stop restart restart break break break drain"),
		dependencies: words("dns dns dns peers network"),
		plots:        plotsAround("add-backend|move-backend|retire-backend"),
	}
	nameServers := discovery
	nameServers.plots = choices{
		"mislead; wait 20s; restart * same; wait 20s",
		"restart * standby|newest; mislead * leader; restart * others; wait 50s; inspect", // the other votes are pending
		"mislead; wait 1s|20s; restart|stop|reload|transfer|grow|add-backend|drain; wait 20s",
		"break dns erring|erring|dead|refusing all; wait 20s|70s; restart|reload|grow; wait 20s",
		"break dns erring|dead|refusing holder|leader|standbys; wait 5s; add-backend|move-backend|retire-backend; wait 50s",
	}
	deployments := focus{
		settings:     map[string]choices{"sticky": words("cookie learn route"), "checks": words("on on off"), "shared": words("on off")},
		operations:   words("roll roll roll restart-server restart-server close-server break restart"),
		dependencies: words(clusterLinks),
		plots: choices{
			"roll; wait 5s",
			"break * * standby|holder; wait 1s|20s; roll|restart-server; wait 5s",
			"restart|reload|restart-each|grow; roll|restart-server; wait 5s",
			"fail-backend|kill-backend|add-backend; wait 5s|20s; roll; wait 5s",
		},
	}
	connections := connectionsFocus()
	return []focus{
		addresses, addresses, connections, connections, connections, sessions, sessions, changes, changes,
		discovery, nameServers, nameServers, deployments, deployments,
	}
}

func otherFocuses() []focus {
	return []focus{
		{ // witnesses
			settings:     map[string]choices{"witness": words("on"), "nodes": words("2 2 2 2 3 4"), "config": words("local shared")},
			operations:   words("stop stop restart break break stop-witness restart-witness break-witness set-key set-keys replace transfer"),
			dependencies: words(clusterLinks + " disk"),
		},
		{ // planned moves
			settings:   map[string]choices{"entry": words("arp"), "uploads": words("10s 45s"), "prefer": words("off on")},
			operations: words("drain drain drain stop restart restart-each replace grow reload"),
			plots: choices{
				"drain holder; undrain; wait 1s|5s; drain holder; wait 20s",
				"restart quit holder; wait 1s|20s; restart quit holder|standby; wait 20s",
				"stop quit holder; start; wait 5s|20s; stop quit|kill|power-off holder|standby; wait 20s",
				"restart-each quit; wait 20s",
			},
		},
		{ // hooks
			settings:     map[string]choices{"entry": words("cloud"), "nodes": words("3 3 3 4")},
			operations:   words("break break stop stop drain"),
			dependencies: words("hook hook hook network"),
			plots:        successorPlots(),
		},
		{ // impaired nodes
			settings:     map[string]choices{"entry": words("arp arp cloud ready"), "nodes": words("2 2 3")},
			operations:   words("break break break drain drain stop"),
			dependencies: words("disk disk disk raft-port backends backends descriptors"),
			plots:        failoverPlots(),
		},
		{ // readiness
			settings:     map[string]choices{"upstreams": words("1 3")},
			operations:   words("break break break break drain restart reload"),
			dependencies: words("backends backends app-backends search-backend reports-backend inner-network descriptors disk raft-port clients"),
			plots:        failoverPlots(),
		},
		{ // local checks
			settings:     map[string]choices{"checks": words("on")},
			operations:   words("break break break drain stop restart reload"),
			dependencies: words("local-check local-check local-check local-check peers disk"),
			plots:        localCheckPlots(),
		},
		{ // cookies
			settings:     map[string]choices{"sticky": words("cookie")},
			operations:   words("rotate-sticky-key rotate-sticky-key rotate-gossip-key restart stop break grow"),
			dependencies: words(clusterLinks + " disk"),
			plots:        plotsAround("rotate-sticky-key|rotate-sticky-key|rotate-gossip-key"),
		},
		{ // health checks
			settings:     map[string]choices{"checks": words("on")},
			operations:   words("fail-backend fail-backend kill-backend break break stop restart drain reload"),
			dependencies: words("peers udp backends backends"),
			plots:        plotsAround("fail-backend|kill-backend"),
		},
		{ // blips
			settings:     map[string]choices{"sticky": words("cookie cookie learn route hash"), "options": words("none")},
			operations:   words("drop-request drop-request fail-check fail-check pause-backends pause-backends break restart drain reload roll"),
			dependencies: words("peers backends backends"),
			plots:        plotsAround("drop-request|fail-check|pause-backends"),
		},
		{ // releases
			settings:     map[string]choices{"sticky": words("cookie learn route"), "canary": words("on")},
			operations:   words("abort-release break stop restart transfer"),
			dependencies: words(clusterLinks),
		},
		{ // rollouts
			settings:     map[string]choices{"config": words("shared")},
			operations:   words("apply apply apply break stop restart grow"),
			dependencies: words(clusterLinks + " disk port"),
			plots:        plotsAround("apply"),
		},
		{ // slots and purges
			settings:     map[string]choices{"sync": words("on"), "cache": words("on")},
			operations:   words("break break stop restart reload replace"),
			dependencies: words(clusterLinks),
			plots:        plotsAround("purge"),
		},
		{ // large clusters, in which only some nodes have each session
			settings:     map[string]choices{"nodes": words("6 7 8"), "localities": words("2 2 3"), "sticky": words("learn")},
			operations:   words("login stop restart break grow replace"),
			dependencies: words("network peers"),
			plots: choices{
				"login; wait 20s; stop * leader-locality|holder-locality; wait 20s",
				"login; stop * oldest; wait 20s; stop * oldest; wait 20s; stop * oldest; wait 20s",
			},
		},
		{},
	}
}

// rareStateFocuses have only plots. They lead to code that few other histories run, as "make simulate COVER=1" shows.
func rareStateFocuses() []focus {
	recoveries := focus{settings: map[string]choices{"nodes": words("3 3 3 4 5")}, plots: recoveryPlots()}
	return []focus{
		recoveries,
		recoveries,
		{ // two holders
			settings: map[string]choices{"entry": words("arp"), "nodes": words("2 3 3 4")},
			plots: choices{
				"break segment dead|no-input|no-output holder|standby; wait 20s; inspect; repair; wait 20s",
				"break segment dead holder|half; wait 20s; break backends|disk|local-check * same|others; wait 20s; repair; wait 20s",
				"break segment dead standby; wait 5s|20s; repair; stop term|quit same; wait 20s", // before either sees the conflict
				"break segment dead holder; wait 20s; restart|drain; wait 5s|20s; repair; wait 20s",
			},
		},
		{ // versions that a node misses or cannot load
			settings: map[string]choices{"config": words("shared"), "nodes": words("2 3 3 3 4")},
			plots: choices{
				"apply watched; break port * standby|holder; restart * same; wait 5s|20s; rollback; inspect; repair; wait 20s",
				"apply broken; break port * standby|leader; stop * same; apply now; start; wait 20s; inspect; repair; wait 20s",
				"break port * standby|leader; restart * same; wait 5s; apply watched; wait 20s; apply broken; repair; wait 20s",
				"apply broken; apply watched; rollback; break disk|raft-port * standby; wait 20s; apply * same; inspect",
			},
		},
		{ // members that come and go
			settings: map[string]choices{"nodes": words("2 3 3 4 5"), "cache": words("on")},
			plots: choices{
				"transfer; replace * leader; purge; wait 20s; remove; inspect; grow; transfer; wait 20s",
				"replace kill|power-off; wait 50s; purge; return; wait 20s; replace; remove; transfer; inspect",
			},
		},
		{ // deployments that fail
			settings: map[string]choices{"sticky": words("cookie learn"), "checks": words("on"), "canary": words("off")},
			plots: choices{
				"roll; fail-backend; roll; inspect; restore-servers; repair-backend; wait 20s",
				"close-server; restart * leader; restore-servers; roll; wait 70s; inspect; restart-server",
			},
		},
		{ // commands that are rarely drawn
			settings: map[string]choices{"sticky": words("cookie"), "discovery": words("srv")},
			plots: choices{
				"rotate-gossip-key; add-server; set-key; rotate-sticky-key; move-backend; remove-server; delete-key; reload; inspect",
				"stop * standby; rotate-gossip-key; rotate-sticky-key; add-backend; start; wait 20s; transfer; restart-each; inspect",
			},
		},
	}
}

func TestFocusesNameWhatExists(t *testing.T) {
	for i, f := range focuses() {
		unknown := slices.Concat(
			without(f.operations, slices.Collect(maps.Keys(operations()))),
			without(f.dependencies, slices.Collect(maps.Keys(dependencies()))),
		)
		for name, values := range f.settings {
			unknown = append(unknown, without(values, settingValues[name])...)
		}
		if len(unknown) > 0 {
			t.Errorf("focus %d has %q", i, unknown)
		}
	}
}
