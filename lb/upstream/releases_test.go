package upstream

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

// pinnedPools holds server lines, each with its answer after "=>". "consul" makes a line's answer the endpoints of a service.
var pinnedPools = map[string][]string{
	"static":  {"10.0.0.1:80", "10.0.0.2:80", "10.0.0.3:8080"},
	"weights": {"10.0.0.1:80 weight=3", "10.0.0.2:80", "10.0.0.3:80 weight=2"},
	"names":   {"a.test resolve => 10.0.0.1", "b.test:81 resolve weight=2 => 10.0.0.2", "c.test resolve => fd00::3", "10.0.0.4:80"},
	"addrs":   {"a.test resolve => 10.0.0.1 10.0.0.2 10.0.0.3", "b.test resolve weight=2 => 10.0.0.4 10.0.0.5"},
	"srv":     {"app resolve service=http => 1 1 80 a. 10.0.0.1; 1 3 81 b. 10.0.0.2; 1 2 80 c. 10.0.0.3; 2 1 80 d. 10.0.0.4"},
	"srv2":    {"app resolve service=http => 1 1 80 a. 10.0.0.1 10.0.0.2; 1 2 81 b. 10.0.0.3"},
	"consul":  {"app resolve consul => 0 1 80 a 10.0.0.1; 0 2 81 b 10.0.0.2; 0 1 80 c 10.0.0.3"},
}

// commitAnswers commits cfg with server lines as in pinnedPools.
func commitAnswers(t *testing.T, table *Table, cfg Config, lines ...string) *Upstream {
	t.Helper()
	cfg.Key = "u"
	cfg.AllowNoServers = true
	answers := map[config.Question]string{}
	for _, text := range lines {
		line, answer, isResolved := strings.Cut(text, " => ")
		line, isService := strings.CutSuffix(line, " consul")
		s := parseServerLine(line)
		if isService {
			s.DNSQuery.Discovery.Provider = "consul"
		}
		if isResolved {
			answers[s.DNSQuery] = answer
		}
		cfg.Servers = append(cfg.Servers, s)
	}
	u := commit(t, table, cfg)
	for q, answer := range answers {
		if err := u.SetDNSAnswer(q, parseRecords(answer)); err != nil {
			t.Fatal(err)
		}
	}
	return u
}

// pinnedChoices returns, for 48 keys and clients, the index of the chosen peer. With byName it is that of the first peer with its name.
func pinnedChoices(t *testing.T, p *Pool, byName bool) (digits string) {
	t.Helper()
	for n := range 48 {
		a := PickArgs{HashKey: fmt.Append(nil, "/page/", n*n), ClientAddr: netip.AddrFrom4([4]byte{10, byte(n), byte(n * n), 1})}
		if n%4 == 3 {
			a.ClientAddr = netip.AddrFrom16([16]byte{0xfd, byte(n), 15: byte(n * n)})
		}
		peer, err := p.Pick(&a)
		if err != nil {
			t.Fatal(err)
		}
		p.Release(&a, AttemptOutcome{HeaderTime: -1})
		digits += fmt.Sprint(slices.IndexFunc(p.Peers(), func(q *Peer) bool { return q == peer || (byName && q.ServerName == peer.ServerName) }))
	}
	return digits
}

// The expected values of the following tests are what the code of the releases computes. Nodes of different releases serve one cluster, so
// they must never change.

func TestHashAndIPHashMatchAllReleases(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ pool, method, want string }{
		{"static", "hash", "120022222111201012021220221012021100022202110111"},
		{"static", "ip_hash", "002002022000002021211221110102021112002121210101"},
		{"weights", "hash", "000100002220200022120021220100100000100012201000"},
		{"weights", "ip_hash", "112112122111112120200220001012120222000002000200"},
		{"names", "hash", "001013111021101230211131330301303302121011232123"},
		{"names", "ip_hash", "030320322203022123113231121100111222231121210100"},
		{"addrs", "hash", "232303031032433144331333344433201420444443314443"},
		{"addrs", "ip_hash", "342224334213433443424412013340330322033331143242"},
		{"srv", "hash", "110111112221201022121121221111111100111112211111"},
		{"srv", "ip_hash", "112112122111112121211221111112121222001112110201"},
		{"srv2", "hash", "120100202201121222212022221212222120100212022121"},
		{"srv2", "ip_hash", "122212221222122212221222122212221002200220022002"},
		{"consul", "hash", "110100102101111112212022221211212110100112022121"},
		{"consul", "ip_hash", "122212221222122212221222122212221002100210021002"},
	} {
		p := commitAnswers(t, &Table{}, Config{Method: everyMethod[c.method]}, pinnedPools[c.pool]...).Pool()
		if got := pinnedChoices(t, p, false); got != c.want {
			t.Errorf("%s of the pool %s: got %s, want %s", c.method, c.pool, got, c.want)
		}
	}
}

// With by=name, this pins the names; TestHashByNamePinsAddresses pins the addresses within them.
func TestConsistentHashMatchesAllReleases(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ pool, byName, byAddress string }{
		{"static", "100222220100021010110220222021122211102022110220", "100222220100021010110220222021122211102022110220"},
		{"weights", "100000210202001012110000022022100222000020122100", "100000210202001012110000022022100222000020122100"},
		{"names", "212122120310032003011133011123121011111233121012", "300211130313021010203031031012101311300033310110"},
		{"addrs", "333033300330030003003330030033333030330333303030", "130443430233034014413040222033102422300033340442"},
		{"srv", "101121112121211210021121201111211112111011012101", "101121112121211210021121201111211112111011012101"},
		{"srv2", "202202220202022220002202002222222202222022022202", "100212120202021010112200021021102012120022120202"},
		{"consul", "100111100212021010000001221012102212100021210112", "100111100212021010000001221012102212100021210112"},
	} {
		for mapping, want := range map[config.HashMapping]string{"": c.byName, config.HashByName: c.byName, config.HashByAddress: c.byAddress} {
			p := commitAnswers(t, &Table{}, consistentBy(mapping), pinnedPools[c.pool]...).Pool()
			if got := pinnedChoices(t, p, mapping != config.HashByAddress); got != want {
				t.Errorf("the pool %s with by=%s: got %s, want %s", c.pool, mapping, got, want)
			}
		}
	}
}

// A server that drain_removed keeps changes nothing.
func TestHashByNamePinsAddresses(t *testing.T) {
	t.Parallel()
	const want = "333034420331041004014442231044433241432333404141"
	cfg := consistentBy(config.HashByName)
	cfg.DrainRemoved = time.Hour
	u := commitAnswers(t, &Table{}, cfg, pinnedPools["addrs"]...)
	for _, answer := range []string{"10.0.0.1 10.0.0.9", "10.0.0.1 10.0.0.2 10.0.0.3"} {
		if err := u.SetDNSAnswer(config.Question{Host: "a.test"}, parseRecords(answer)); err != nil {
			t.Fatal(err)
		}
	}
	if got := pinnedChoices(t, u.Pool(), false); got != want || len(u.Pool().Peers()) != 6 {
		t.Errorf("got %s from %s, want %s", got, formatPeers(u.Pool()), want)
	}
}

// An encrypted cookie holds a peer's ID, and a plain one its StickyID.
func TestCookieIdentitiesMatchAllReleases(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		line     string
		id       ServerID
		stickyID string
	}{
		{"10.0.0.1:80", 0xab40cb33fbbde1cf, "1484b8b3753313249a03bcfd7b96938d"},
		{"10.0.0.1:80 route=a", 0x672a58d4e6df47b4, "a"},
		{"a.test:81 resolve => 10.0.0.1", 0x6a086661b189d0c2, "a7defdb08ca132b9a8439fc061bd4bd3"},
		{"a.test resolve route=a => 10.0.0.1", 0xefa71f38de5d667e, "a"},
		{"a.test resolve => fd00::3", 0x5380bbce7eee881d, "6299c3da1d6ecb4d2a2ffc92bdd08dac"},
		{"app resolve service=http => 1 1 80 a. 10.0.0.1", 0x066d658a7c88b300, "1484b8b3753313249a03bcfd7b96938d"},
		{"app resolve service=http => 1 1 80 a. 10.0.0.1 10.0.0.2", 0x9d20b2eec3436ab9, "1484b8b3753313249a03bcfd7b96938d"},
		{"app resolve consul => 0 1 80 a 10.0.0.1", 0xab40cb33fbbde1cf, "1484b8b3753313249a03bcfd7b96938d"},
	} {
		peer := commitAnswers(t, &Table{}, Config{}, c.line).Pool().Peers()[0]
		if peer.ID != c.id || peer.StickyID != c.stickyID {
			t.Errorf("%s: got %#x and %s, want %#x and %s", c.line, peer.ID, peer.StickyID, c.id, c.stickyID)
		}
	}
}
