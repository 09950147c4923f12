package main

import (
	"crypto/md5"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// service is an upstream with the location or stream server that uses it, its DNS names and its requests. Services do not affect each
// other, so a case has many, and a report needs only one.
type service struct {
	name     string
	isStream bool
	isHashed bool // the request determines the server
	isCached bool
	sticky   string   // cookie, route, learn, or empty
	upstream []string // directives
	location []string // directives; for a stream, those of the server

	static     []string            // hosts of the servers that are no names
	names      map[string][]string // hosts by DNS name
	movedNames map[string][]string // the same after the change in DNS
	srvRecords []string

	// rounds has the steps before a cluster is upgraded, those after it, and those after the change in DNS.
	rounds [3][]*step
}

// newService generates a service. Its lines need network.expand.
func newService(r *rand.Rand, name string, isCluster bool) *service {
	s := &service{name: name, isStream: r.IntN(4) == 0, names: map[string][]string{}}
	if !s.isStream {
		kinds := []string{"", "", "", "cookie", "cookie", "route"}
		if isCluster {
			kinds = append(kinds, "learn")
		}
		s.sticky = pick(r, kinds)
		s.isCached = s.sticky == "" && r.IntN(2) == 0
	}
	s.upstream = []string{"zone " + name + " 64k;"}
	s.addMethod(r)
	s.addServers(r)
	s.addSticky(r)
	s.addLocation(r)
	s.addSteps(r)
	return s
}

func (s *service) addMethod(r *rand.Rand) {
	keys := []string{"$arg_user", "$request_uri", "$remote_addr", "$host$uri$args"}
	if s.isStream {
		keys = []string{"$remote_addr", "key-$remote_addr"}
	}
	key := pick(r, keys)
	methods := []string{"hash " + key + ";", "hash " + key + " consistent by=address;", "hash " + key + " consistent by=name;"}
	if !s.isStream {
		methods = append(methods, "ip_hash;")
	}
	needsHash := !s.isCached && (s.sticky == "" || s.sticky == "route")
	s.isHashed = needsHash || r.IntN(3) == 0
	if s.isHashed {
		s.upstream = append(s.upstream, pick(r, methods))
	}
}

// addServers adds servers of one kind or of several, and chooses a name that will get a new address.
func (s *service) addServers(r *rand.Rand) {
	unused := r.Perm(backendCount)
	take := func(count int) (list []string) {
		for _, index := range unused[:count] {
			list = append(list, backendHost(index))
		}
		unused = unused[count:]
		return list
	}
	kinds := pick(r, [][]string{{"static"}, {"name"}, {"name"}, {"names"}, {"srv"}, {"static", "name", "names", "srv"}})
	for i := range 2 + r.IntN(2) {
		name := fmt.Sprintf("%c.%s.test", 'a'+i, s.name)
		params := pick(r, []string{"", "", "", " weight=2", " weight=5"})
		if i > 0 && r.IntN(8) == 0 {
			params = " down"
		}
		switch pick(r, kinds) {
		case "static":
			if !s.isStream && r.IntN(2) == 0 {
				params += fmt.Sprint(" route=r", i)
			}
			s.addStaticServer(take(1)[0], params)
		case "name":
			s.addName(name, take(1), params)
		case "names":
			s.addName(name, take(2+r.IntN(2)), params)
		case "srv":
			s.upstream = append(s.upstream, "server "+name+" service=http resolve;")
			for _, target := range []string{"x." + name, "y." + name} {
				s.names[target] = take(pick(r, []int{1, 1, 2}))
				s.srvRecords = append(s.srvRecords, fmt.Sprintf("_http._tcp.%s. 1 SRV 0 %d BACKENDPORT %s.", name, 1+r.IntN(3), target))
			}
		}
	}
	if r.IntN(6) == 0 { // it refuses connections, so its keys show where a retry goes
		s.addStaticServer(backendHost(backendCount), " max_fails=0")
	}
	s.movedNames = maps.Clone(s.names)
	if len(s.names) > 0 {
		name := pick(r, slices.Sorted(maps.Keys(s.names)))
		s.movedNames[name] = append(take(1), s.names[name][1:]...)
	}
}

func (s *service) addStaticServer(host, params string) {
	s.static = append(s.static, host)
	s.upstream = append(s.upstream, "server "+host+":BACKENDPORT"+params+";")
}

func (s *service) addName(name string, hosts []string, params string) {
	s.names[name] = hosts
	s.upstream = append(s.upstream, "server "+name+":BACKENDPORT resolve"+params+";")
}

func (s *service) addSticky(r *rand.Rand) {
	switch s.sticky {
	case "cookie":
		attributes := pick(r, []string{"", " expires=1h", " httponly secure samesite=lax", " expires=max domain=a"})
		s.upstream = append(s.upstream, "sticky cookie "+sessionCookie+" path=/"+attributes+";")
	case "route":
		s.upstream = append(s.upstream, "sticky route $arg_server;")
	case "learn":
		s.upstream = append(s.upstream,
			fmt.Sprintf("sticky learn create=$upstream_cookie_%[1]s lookup=$cookie_%[1]s zone=%s_sessions:64k header sync;", sessionCookie, s.name))
	}
}

func (s *service) addLocation(r *rand.Rand) {
	groups := [][]string{{"deny 127.8.0.0/13;", "allow 127.16.0.0/12; allow 192.0.2.0/25; deny all;", "deny 192.0.2.128/25;"}}
	if s.isStream {
		s.location = []string{"proxy_pass " + s.name + ";"}
	} else {
		s.location = []string{"proxy_pass http://" + s.name + pick(r, []string{"", "", "/", "/up/"}) + ";"}
		groups = append(groups,
			[]string{"set_real_ip_from 127.0.0.0/11; real_ip_header X-Forwarded-For;", "set_real_ip_from 127.0.0.0/8; real_ip_header X-Real-IP;"})
	}
	if s.isCached { // the lock makes a request wait until the previous response is stored
		s.location = append(s.location, "proxy_cache pages; proxy_cache_valid 1h; proxy_cache_lock on;")
		groups = append(groups,
			[]string{"proxy_cache_key $host$request_uri;", "proxy_cache_key $scheme$proxy_host$uri;", "proxy_cache_key $uri$is_args$args;"},
			[]string{"proxy_cache_bypass $http_x_a;", "proxy_no_cache $http_x_a;"})
	} else if !s.isStream {
		groups = append(groups, []string{"auth_basic closed; auth_basic_user_file USERS; satisfy " + pick(r, []string{"all;", "any;"})})
	}
	for _, b := range optional(r, 4, groups...) {
		s.location = append(s.location, b.text)
	}
}

// addSteps generates the requests. Later rounds repeat the URLs and the sessions of the first.
func (s *service) addSteps(r *rand.Rand) {
	var logins []*step
	for round := range s.rounds {
		if round == 2 && len(s.names) == 0 {
			return
		}
		var steps []*step
		for range 12 {
			steps = append(steps, &step{request: s.newRequest(r)})
		}
		if s.isCached && round == 1 {
			side := r.IntN(2)
			steps = append(steps, &step{request: steps[0].request, purges: true, side: side}, &step{request: steps[0].request})
		}
		if s.sticky == "cookie" || s.sticky == "learn" {
			login := &step{request: s.newRequest(r)}
			if s.sticky == "learn" {
				login.request.target = "/" + s.name + "/login"
			}
			steps = append(steps, login)
			logins = append(logins, login)
		}
		for _, login := range logins {
			steps = append(steps, sessionSteps(login, func() *request { return s.newRequest(r) })...)
		}
		s.rounds[round] = steps
	}
}

func (s *service) newRequest(r *rand.Rand) *request {
	users := 1000
	if s.isCached {
		users = 3
	}
	forwarded := fmt.Sprint("192.0.2.", r.IntN(256))
	q := &request{
		protocol: "plain",
		method:   "GET",
		host:     "a",
		target:   fmt.Sprintf("/%s/%s?user=%d", s.name, pick(r, []string{"page", "a%20b"}), r.IntN(users)),
		client:   fmt.Sprintf("127.%d.%d.%d", 1+r.IntN(40), r.IntN(256), 1+r.IntN(250)),
		headers:  pickHeaders(r, []string{"X-Forwarded-For: " + forwarded, "X-Real-IP: " + forwarded, "X-A: one"}, 1),
	}
	if r.IntN(4) > 0 && !s.isCached {
		q.headers = append(q.headers, "Authorization: Basic YTpi")
	}
	if s.sticky == "route" {
		q.target += "&server=" + pick(r, []string{"r0", "r1", "r2", "HASHOF" + pick(r, s.hosts(s.names)), "HASHOF" + pick(r, s.hosts(s.names))})
	}
	return q
}

// expandRoute replaces HASHOF and a host at the end of a target by the default route of that server: the MD5 hash of its address.
func expandRoute(target, port string) string {
	before, host, ok := strings.Cut(target, "HASHOF")
	if !ok {
		return target
	}
	return fmt.Sprintf("%s%x", before, md5.Sum([]byte(host+":"+port)))
}

// hosts returns the sorted hosts of all servers, if DNS has names.
func (s *service) hosts(names map[string][]string) []string {
	list := slices.Concat(append(slices.Collect(maps.Values(names)), s.static)...)
	slices.Sort(list)
	return list
}

// namesIn returns the hosts that DNS has in a round.
func (s *service) namesIn(round int) map[string][]string {
	if round == 2 {
		return s.movedNames
	}
	return s.names
}

// records returns the DNS records in a round.
func (s *service) records(round int) []string {
	list := slices.Clone(s.srvRecords)
	names := s.namesIn(round)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		for _, host := range names[name] {
			list = append(list, name+". 1 A "+host)
		}
	}
	return list
}

// label is the serverLabel of the service.
func (s *service) label(backend, session string) string {
	if backend == "" || s.isHashed || session != "" {
		return backend
	}
	return "any"
}

func (s *service) upstreamBlock() string { return blockText("upstream "+s.name, s.upstream...) }

// proxyBlock returns the location, or the stream server that listens at addr.
func (s *service) proxyBlock(addr string) string {
	if s.isStream {
		return blockText("server", append([]string{"listen " + addr + ";"}, s.location...)...)
	}
	return blockText("location /"+s.name+"/", s.location...)
}

// describe returns the lines of the service and its DNS records in a round.
func (s *service) describe(round int) string {
	text := s.upstreamBlock() + s.proxyBlock("STREAM")
	for _, record := range s.records(round) {
		if !slices.Contains(s.records(0), record) {
			record += " (changed while the nodes ran)"
		}
		text += "# " + record + "\n"
	}
	return text
}

func blockText(head string, lines ...string) string {
	return head + " {\n    " + strings.Join(lines, "\n    ") + "\n}\n"
}
