package upstream

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
)

func consistentBy(mapping config.HashMapping) Config {
	return Config{Method: config.BalancingMethod{Kind: config.Hash, Consistent: true, Mapping: mapping}}
}

// By default, an address that is replaced, added or removed moves no key between the addresses that stay, or to another name.
func TestConsistentHashMovesOnlyKeysOfChangedAddress(t *testing.T) {
	t.Parallel()
	assign := func(addrs string) []string {
		lines := []string{"a.test resolve => 10.0.0.1", "b.test resolve => 10.0.0.2 10.0.0.3", "c.test resolve => " + addrs}
		return hashAssignments(t, commitAnswers(t, &Table{}, consistentBy(""), lines...).Pool())
	}
	before := assign("10.0.1.1 10.0.1.2")
	for _, addrs := range []string{"10.0.1.9", "10.0.1.1", "10.0.1.2 10.0.1.1", "10.0.1.1 10.0.1.2 10.0.1.3"} {
		after := assign(addrs)
		for key, now := range after {
			was := before[key]
			isWithinName := strings.HasPrefix(was, "10.0.1.") && strings.HasPrefix(now, "10.0.1.")
			bothStay := slices.Contains(after, was) && slices.Contains(before, now)
			if now != was && (!isWithinName || bothStay) {
				t.Errorf("with %s, key %d moves from %s to %s", addrs, key, was, now)
			}
		}
		if used := slices.Compact(slices.Sorted(slices.Values(after))); len(used) != 3+len(strings.Fields(addrs)) {
			t.Errorf("with %s, only %q have keys", addrs, used)
		}
	}
}

func TestHashByNameRetriesWithinNameFirst(t *testing.T) {
	t.Parallel()
	p := commitAnswers(t, &Table{}, consistentBy(config.HashByName), pinnedPools["addrs"]...).Pool()
	a := PickArgs{HashKey: []byte("key")}
	var names, addrs []string
	for range 5 {
		peer, err := p.Pick(&a)
		if err != nil {
			t.Fatal(err)
		}
		p.Release(&a, AttemptOutcome{HeaderTime: -1})
		names = append(names, peer.ServerName)
		addrs = append(addrs, peer.AddrText)
	}
	if len(slices.Compact(names)) != 2 || len(slices.Compact(slices.Sorted(slices.Values(addrs)))) != 5 {
		t.Errorf("the attempts went to %q", addrs)
	}
}

// The addresses of a name without "resolve" take turns only with by=address.
func TestHashOfStaticNameWithSeveralAddresses(t *testing.T) {
	t.Parallel()
	for mapping, wantStable := range map[config.HashMapping]bool{"": true, config.HashByAddress: false, config.HashByName: true} {
		server := parseServerLine("10.0.0.1:80")
		server.Addrs = append(server.Addrs, parseServerLine("10.0.0.2:80").Addrs...)
		cfg := consistentBy(mapping)
		cfg.Servers = []Server{server}
		choices := pinnedChoices(t, commit(t, &Table{}, cfg).Pool(), false)
		if takesTurns := choices == strings.Repeat("01", 24); takesTurns == wantStable {
			t.Errorf("by=%s: got %s", mapping, choices)
		}
	}
}

func TestDescriptionNamesHashMapping(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		mapping    config.HashMapping
		pool, want string
	}{
		{"", "names", "hash consistent by=name (default)"},
		{"", "consul", "hash consistent"},
		{config.HashByAddress, "names", "hash consistent by=address"},
	} {
		if got := commitAnswers(t, &Table{}, consistentBy(c.mapping), pinnedPools[c.pool]...).Pool().DescribeBalancing(); got != c.want {
			t.Errorf("by=%s with the pool %s: got %q, want %q", c.mapping, c.pool, got, c.want)
		}
	}
}

func TestDependsOnDefaultHashMappingIfKeysWouldMove(t *testing.T) {
	t.Parallel()
	pools := maps.Clone(pinnedPools)
	pools["one address"] = []string{"a.test resolve => 10.0.0.1"}
	pools["one name"] = []string{"a.test resolve => 10.0.0.1 10.0.0.2"}
	for name, lines := range pools {
		byDefault := commitAnswers(t, &Table{}, consistentBy(""), lines...)
		byAddress := commitAnswers(t, &Table{}, consistentBy(config.HashByAddress), lines...)
		keysMove := !slices.Equal(hashAssignments(t, byDefault.Pool()), hashAssignments(t, byAddress.Pool()))
		if got := byDefault.DependsOnDefaultHashMapping(); got != keysMove {
			t.Errorf("the pool %s: got %t, want %t", name, got, keysMove)
		}
		plain := commitAnswers(t, &Table{}, Config{Method: everyMethod["hash"]}, lines...)
		if byAddress.DependsOnDefaultHashMapping() || plain.DependsOnDefaultHashMapping() {
			t.Errorf("the pool %s depends on a default that it does not use", name)
		}
	}
	if !commitAnswers(t, &Table{}, consistentBy(""), "a.test resolve").DependsOnDefaultHashMapping() {
		t.Error("a name that is not resolved yet does not count")
	}
}
