package upstream

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/golden"

	"github.com/weir-lb/weir/config"
)

// TestScripts runs testdata/*.txt. Each line is a command, a comment (#), or "=" followed by the expected output of the
// previous command:
//
//	method DIRECTIVE WORD…       method of the next pool
//	server A[=NAME] PARAMETER…   a server of the next pool, called A here; its
//	                             addresses are generated, N of them with addrs=N
//	pool [from nothing]          build the pool, replacing the current one
//	pick [N] [ATTR…]             N successful requests in sequence
//	count [N] [ATTR…]            like pick, but print only the count per peer
//	hold [N] [ATTR…]             N requests that stay active
//	walk [ATTR…]                 one request that is retried on all peers (http_404)
//	ok|fail|next A [header=T] [total=T]   end the oldest held request of A
//	advance T                    advance the clock
//	status [A]                   print the status
//
// A request's ATTRs are key=K, ip=A and hint=H.
func TestScripts(t *testing.T) {
	golden.RunScripts(t, "testdata/*.txt", runScript)
}

// script is the state of one run.
type script struct {
	t       *testing.T
	cfg     Config
	pool    *Pool
	now     int64
	letters map[string]string // by server name
	held    map[string][]*PickArgs

	adminStates map[string]AdminState // by server name, for the next pool
	health      map[string]HealthStatus
}

func runScript(t *testing.T, text string) string {
	s := &script{t: t, now: 1000 * int64(time.Second), letters: map[string]string{}, held: map[string][]*PickArgs{}}
	s.resetStates()
	var out strings.Builder
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		if strings.HasPrefix(line, "=") {
			continue
		}
		out.WriteString(line + "\n")
		words := strings.Fields(line)
		if len(words) == 0 || words[0][0] == '#' {
			continue
		}
		if answer := s.command(words[0], words[1:]); answer != "" {
			out.WriteString("= " + strings.ReplaceAll(answer, "\n", "\n= ") + "\n")
		}
	}
	return out.String()
}

// resetStates clears the admin states and health statuses.
func (s *script) resetStates() {
	s.adminStates = map[string]AdminState{}
	s.health = map[string]HealthStatus{}
}

func (s *script) command(name string, args []string) string {
	switch name {
	case "method":
		s.cfg.Method = parseMethod(s.t, strings.Join(args, " "))
	case "server":
		s.server(args)
	case "pool":
		return s.build(len(args) > 0)
	case "pick", "count", "hold", "walk":
		return s.picks(name, args)
	case "ok", "fail", "next":
		return s.end(name, args)
	case "advance":
		s.now += int64(s.duration(args[0]))
	case "status":
		return s.status(args)
	default:
		s.t.Fatalf("unknown command %q", name)
	}
	return ""
}

// parseMethod parses a balancing method directive.
func parseMethod(t *testing.T, directive string) config.BalancingMethod {
	t.Helper()
	if directive == "round_robin" {
		return config.BalancingMethod{}
	}
	conf, err := config.Load(config.Options{File: "/weir.conf", Hostname: "a", ReadFile: func(string) ([]byte, error) {
		return []byte("events {} http { upstream u { " + directive + "; server a; } }"), nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	return conf.HTTP.Upstreams[0].Method
}

func (s *script) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		s.t.Fatal(err)
	}
	return d
}

func (s *script) server(args []string) {
	letter, name, named := strings.Cut(args[0], "=")
	if !named {
		name = letter
	}
	s.letters[name] = letter
	sv := Server{Name: name, ServerParams: config.DefaultServerParams()}
	addrs := 1
	for _, arg := range args[1:] {
		key, value, _ := strings.Cut(arg, "=")
		n, _ := strconv.Atoi(value)
		switch key {
		case "weight":
			sv.Weight = n
		case "max_conns":
			sv.MaxConns = n
		case "max_fails":
			sv.MaxFails = n
		case "fail_timeout":
			sv.FailTimeout = s.duration(value)
		case "slow_start":
			sv.SlowStart = s.duration(value)
		case "backup":
			sv.Backup = true
		case "down":
			sv.Down = true
		case "drain":
			sv.Drain = true
		case "route":
			sv.Route = value
		case "addrs":
			addrs = n
		case "order":
			s.adminStates[name] = map[string]AdminState{"up": AdminUp, "drain": AdminDrain, "down": AdminDown}[value]
		case "verdict":
			s.health[name] = map[string]HealthStatus{"checking": HealthChecking, "unhealthy": HealthUnhealthy}[value]
		default:
			s.t.Fatalf("unknown parameter %q", arg)
		}
	}
	for i := range addrs {
		ip := netip.AddrFrom4([4]byte{10, 0, letter[0], byte(i + 1)})
		sv.Addrs = append(sv.Addrs, Addr{AddrPort: netip.AddrPortFrom(ip, 80)})
	}
	s.cfg.Servers = append(s.cfg.Servers, sv)
}

func (s *script) build(fromScratch bool) string {
	old := s.pool
	if fromScratch {
		old = nil
		clear(s.held)
	}
	s.cfg.Key = "u"
	s.cfg.Rand = rand.NewPCG(1, 2)
	p, err := NewPool(s.cfg, old)
	s.cfg.Servers = nil
	if err != nil {
		return err.Error()
	}
	p.applyAdminAndHealth(func(p *Peer) (AdminState, HealthStatus) { return s.adminStates[p.ServerName], s.health[p.ServerName] })
	s.resetStates()
	s.pool = p
	var gone []string
	for _, peer := range p.TakeOver(old) {
		gone = append(gone, "retired "+s.letter(peer))
	}
	p.slowStartNewPeers(old, s.now)
	return strings.Join(gone, "\n")
}

// letter returns a peer's short name: its server's letter, plus a number if the server has several addresses.
func (s *script) letter(p *Peer) string {
	l := s.letters[p.ServerName]
	same := 0
	for _, other := range s.pool.Peers() {
		if other.ServerName == p.ServerName {
			same++
		}
	}
	if same > 1 {
		l += fmt.Sprint(p.Addr.AddrPort.Addr().As4()[3])
	}
	return l
}

func (s *script) parsePickArgs(args []string) PickArgs {
	a := PickArgs{Now: s.now}
	for _, arg := range args {
		key, value, _ := strings.Cut(arg, "=")
		switch key {
		case "key":
			a.HashKey = []byte(value)
		case "ip":
			a.ClientAddr = netip.MustParseAddr(value)
		case "hint":
			a.PlainStickyID = []byte(value)
		default:
			s.t.Fatalf("unknown fact %q", arg)
		}
	}
	return a
}

func (s *script) picks(name string, args []string) string {
	n := 1
	if len(args) > 0 {
		if i, err := strconv.Atoi(args[0]); err == nil {
			n = i
			args = args[1:]
		}
	}
	var got []string
	a := new(PickArgs)
	for i := 0; i < n; i++ {
		if name != "walk" || i == 0 {
			*a = s.parsePickArgs(args)
		}
		peer, err := s.pool.Pick(a)
		if err != nil {
			got = append(got, err.Error())
			break
		}
		got = append(got, s.letter(peer))
		switch name {
		case "hold":
			l := s.letter(peer)
			s.held[l] = append(s.held[l], a)
			a = new(PickArgs)
		case "walk":
			s.pool.Release(a, AttemptOutcome{Now: s.now, RetriedButPeerOK: true, Status: 404})
			n++
		case "pick", "count":
			s.pool.Release(a, AttemptOutcome{Now: s.now, Status: 200, HeaderTime: -1})
		}
	}
	if name == "count" {
		return countWords(got)
	}
	return strings.Join(got, " ")
}

// countWords returns the number of occurrences of each word.
func countWords(words []string) string {
	slices.Sort(words)
	var out []string
	for len(words) > 0 {
		n := 1
		for n < len(words) && words[n] == words[0] {
			n++
		}
		out = append(out, fmt.Sprintf("%s=%d", words[0], n))
		words = words[n:]
	}
	return strings.Join(out, " ")
}

func (s *script) end(name string, args []string) string {
	held := s.held[args[0]]
	if len(held) == 0 {
		s.t.Fatalf("no request is active on %s", args[0])
	}
	s.held[args[0]] = held[1:]
	o := AttemptOutcome{Now: s.now, Status: 200, Failed: name == "fail", RetriedButPeerOK: name == "next", HeaderTime: -1}
	for _, arg := range args[1:] {
		key, value, _ := strings.Cut(arg, "=")
		switch key {
		case "header":
			o.HeaderTime = s.duration(value)
			s.pool.RecordHeaderTime(held[0], o.HeaderTime, s.now)
		case "total":
			o.ResponseTime = s.duration(value)
		}
	}
	if s.pool.Release(held[0], o) {
		return "disabled"
	}
	return ""
}

func (s *script) status(args []string) string {
	st := s.pool.Status(s.now)
	var lines []string
	for i, p := range s.pool.Peers() {
		v := st.Peers[i]
		l := s.letter(p)
		if len(args) > 0 && args[0] != l {
			continue
		}
		lines = append(lines, fmt.Sprintf("%s %s active=%d requests=%d fails=%d unavail=%d downtime=%s header=%s total=%s", l,
			v.State, v.ActiveRequests, v.Requests, v.Fails, v.TimesDisabled, v.Downtime, v.HeaderTime, v.ResponseTime))
	}
	if st.RemovedPeersInUse > 0 {
		lines = append(lines, fmt.Sprintf("zombies=%d", st.RemovedPeersInUse))
	}
	return strings.Join(lines, "\n")
}
