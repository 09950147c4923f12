package ingress

import (
	"slices"
	"strings"
)

// maxInlineEntries is the length up to which each location has its own copy of a list. A longer one is defined once, as a variable.
const maxInlineEntries = 8

// networkRules returns the directives that allow or deny a list of networks.
func (in *ingress) networkRules(action string, networks value) (list directives) {
	at := networks.pos
	if strings.Count(networks.text, " ") < maxInlineEntries {
		for _, network := range networks.words() {
			list.add(at, action, network)
		}
		return list
	}
	name := "$k8s_networks_" + shortHash(networks.text)
	in.networkLists = append(in.networkLists, definition{name: name, build: func() (geo directives) {
		entries := one(at, "volatile") // a location can change the client's address
		for _, network := range slices.Compact(slices.Sorted(slices.Values(networks.words()))) {
			entries.add(at, network, "1")
		}
		geo.addBlock(at, entries, "geo", name)
		return geo
	}})
	return one(at, action, name)
}

// shareNetworkLists replaces the long runs of allow or deny in a snippet, whose blocks it modifies.
func (in *ingress) shareNetworkLists(snippet directives) (list directives) {
	for len(snippet) > 0 {
		first := snippet[0]
		if networks := leadingNetworks(snippet); len(networks) > maxInlineEntries {
			list.append(in.networkRules(first.Name, value{text: strings.Join(networks, " "), pos: first.Pos})...)
			snippet = snippet[len(networks):]
			continue
		}
		first.Block = in.shareNetworkLists(first.Block)
		list.append(first)
		snippet = snippet[1:]
	}
	return list
}

// leadingNetworks returns the networks of the run of allow, or of deny, with which a list begins.
func leadingNetworks(list directives) (networks []string) {
	for _, d := range list {
		isRule := (d.Name == "allow" || d.Name == "deny") && !d.Open
		if !isRule || d.Name != list[0].Name || len(d.Args) != 1 {
			break
		}
		text, err := network(d.Args[0])
		if err != nil {
			break
		}
		networks = append(networks, text)
	}
	return networks
}
