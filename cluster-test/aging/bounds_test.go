package aging

import (
	"cmp"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// bound is a row of the table in docs/reference/limits.md, and the items that may grow until they reach it.
type bound struct {
	row   string // the beginning of its first cell
	names string // a regular expression for "KIND NAME"
	// keptFor is the age at which the items expire. They are excused only if the warm-up is shorter. 0 means that their number is
	// limited instead, and that no run reaches that limit.
	keptFor time.Duration
}

func bounds() []bound {
	const day = 24 * time.Hour
	return []bound{
		{row: "Statistics", names: `file statistics\.log|^heap .*(node/history\.|monitor\.\(\*Service\)\.handleCopies)`, keptFor: day},
		{row: "Statistics", names: `^heap objects config\.unescape `, keptFor: day}, // the names of the series
		{row: "Events", names: `^heap .*(Event|eventsSince|recordPhaseChange|recordDiscoveryChange|logMemberChanges|addFinding)`},
		{row: "Departed addresses", names: `^heap .*lb/upstream\.(\(\*(pastUses|formerIDs)\)|Addr\.String)`, keptFor: day + time.Hour},
		{row: "Departed servers", names: `^heap .*lb/upstream\.(\(\*Pool\)\.rememberStickyIDs|plainStickyID)`},
		{row: "The audit log", names: `file audit\.journal|^heap .*node/feature/audit\.|^heap \w+ net/http\.\(\*conn\)\.serve$`},
		{row: "Changes of servers", names: `file state/history\.json|^heap .*(changeHistory|NewHistoryEntry|changedServers)`},
		{row: "Changes of servers", names: `^heap \w+ consensus/state\.(decodeEnvelope|unmarshalStrict) `}, // their texts, and those of removed nodes
		{row: "Versions of the shared configuration", names: `state documents config$`},
		{row: "The Raft log", names: `file raft/|^heap .*consensus\.\(\*boltStore\)`},
		{row: "Removed nodes", names: `state removed nodes|^heap .*consensus/state\.\(\*(JoinNode|RemoveNode)\)`},
		{row: "What departed nodes have reported", names: `^heap .*(reportStore\)\.reporter|gossip\.nodeID\.String|failover/reach\.)`, keptFor: 6 * time.Hour},
		{row: "Traces", names: `^heap .*lb\.\(\*tracer\)`},
		{row: "Recent log messages", names: `^heap .*(internal/errorlog\.|gossip\.\(\*logger\)|gossip\.delegate\.admit)`},
		{row: "Request IDs", names: `file state/lkg\.bin|^heap .*consensus/state\.resultCache`, keptFor: time.Hour},
		{row: "Request IDs", names: `^heap \w+ consensus/state\.reject `}, // the conflicts among the last 10,000 vary widely
	}
}

// fixedTables matches tables of a fixed size, whose parts are allocated on first use.
var fixedTables = regexp.MustCompile(`^heap .*(lb/httpserver\.\(\*location(Shard|Counter)\)|trafficWindow\)|TrafficMeter\))`)

// readBuffer matches the buffer of a TLS connection, which grows with its largest message. A leaked connection shows at other sites.
const readBuffer = "heap bytes node/transport.(*Conn).Read"

// totalsTable begins the name of a hash table that keeps the size of its busiest time. A leaked total shows at the site of its counters.
const totalsTable = "heap bytes node/history.(*nodeRecord).mergeTotals "

// streamWriters begins the name of the goroutines at the two ends of a gossip stream. Each node opens one stream to each other node on
// demand, and closes it after an idle minute.
const streamWriters = "goroutines gossip.(*memberStream).writeLoop "

func (p plan) maxStreamWriters() int64 { return int64(2 * p.nodes * (p.nodes - 1)) }

// noise returns the growth of an item that proves nothing. One goroutine, entry or line per round exceeds it, and so does one object
// per round, unless its site has many others.
func noise(k kind, before, rounds int64) int64 {
	switch k {
	case heapObjects:
		return rounds*2/3 + before/3
	case heapBytes:
		if before == 0 { // a buffer that is replaced between the rounds is in the profile only by chance
			return quietProfileRate
		}
		return 128*rounds + before/3
	case fileBytes, stateBytes, outputBytes:
		return 16*rounds + before/10
	}
	return rounds * 2 / 3
}

func checkGrowth(t *testing.T, p plan, early, late sizes) {
	rounds := int64(p.rounds - p.warmUpRounds)
	items := slices.SortedFunc(maps.Keys(late), func(a, b item) int { return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.name, b.name)) })
	for _, at := range items {
		name := string(at.kind) + " " + at.name
		if at.kind != heapObjects && at.kind != heapBytes && at.kind != goroutines {
			t.Logf("%s: %d, then %d", name, early[at], late[at])
		}
		isExcused := func(b bound) bool {
			return (b.keptFor == 0 || b.keptFor > p.warmUp()) && regexp.MustCompile(b.names).MatchString(name)
		}
		hasGrown := late[at]-early[at] > noise(at.kind, early[at], rounds)
		hasFixedLimit := fixedTables.MatchString(name) || name == readBuffer || strings.HasPrefix(name, totalsTable)
		isWithinLimit := strings.HasPrefix(name, streamWriters) && late[at] <= p.maxStreamWriters()
		if hasGrown && !hasFixedLimit && !isWithinLimit && !slices.ContainsFunc(bounds(), isExcused) {
			t.Errorf("%s: grew from %d to %d in %d rounds", name, early[at], late[at], rounds)
		}
	}
}

func TestBoundsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range bounds() {
		if !strings.Contains(string(page), "\n| "+b.row) {
			t.Errorf("limits.md has no row %q", b.row)
		}
	}
}
