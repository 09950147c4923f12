package ingressmetrics

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Variable implements site.Recorder. The variable is empty unless a canary was selected for a request.
func (*Registry) Variable() string { return "$proxy_alternative_upstream_name" }

// Record implements site.Recorder.
func (m *Registry) Record(r *request.Request, location string, elapsed time.Duration, canary *variable.Template) {
	host, route := m.table.Load().find(r.ServerName, location)
	o := &m.options
	skipsUndefinedHosts := o.PerHost && !o.PerUndefinedHost
	if route == nil || (route.Ingress == "" && skipsUndefinedHosts) { // the 404 responses to scanners would set off alerts
		return
	}
	p := route.primary
	key := setKey{status: status(r.Response.Status), method: methodOf(r.Header.Bytes(r.Method))}
	if route.canary != nil && len(canary.Value(r)) > 0 {
		if code, ok := canaryStatus(r); ok {
			p = route.canary
			key.status = status(code)
		}
	}
	if o.StatusClasses {
		key.status = key.status.class()
	}
	var clientHost []byte
	if o.PerHost {
		key.host = host.Name
		if m.hasOwnLabel(r.Host, host) {
			clientHost = r.Host
		}
	}
	values := measure(r, elapsed)
	p.ingress.mu.Lock()
	defer p.ingress.mu.Unlock()
	if !p.isRemoved {
		m.selectSet(p, host, key, clientHost).add(m.histograms, &values)
	}
}

// hasOwnLabel reports whether the name that a client has used for a host is counted apart from the host's Name.
func (m *Registry) hasOwnLabel(name []byte, host *Host) bool {
	const maxHostLength = 253
	if len(name) == 0 || len(name) > maxHostLength || string(name) == host.Name {
		return false
	}
	if m.options.PerUndefinedHost {
		return !slices.ContainsFunc(name, func(c byte) bool { return c <= ' ' || c > '~' })
	}
	_, isAlias := slices.BinarySearchFunc(host.Aliases, name, compareName)
	return isAlias
}

func measure(r *request.Request, elapsed time.Duration) measurements {
	values := measurements{
		requestTime:   elapsed.Seconds(),
		connectTime:   -1,
		headerTime:    -1,
		responseTime:  -1,
		bytesReceived: float64(r.BytesReceived()),
		bytesSent:     float64(r.Response.BytesSent),
	}
	if len(r.Attempts) == 1 { // as in ingress-nginx, a request with several attempts has no times of a backend
		a := &r.Attempts[0]
		values[connectTime] = a.ConnectTime.Seconds()
		values[headerTime] = a.HeaderTime.Seconds()
		values[responseTime] = a.ResponseTime.Seconds()
	}
	return values
}

// selectSet returns the most detailed label set for a request that the quota allows.
func (m *Registry) selectSet(p *pathSeries, host *Host, key setKey, clientHost []byte) *labelSet {
	if s := m.findOrAddSet(p, host, key, clientHost); s != nil {
		return s
	}
	key.method = methodOther
	key.status = key.status.class()
	if s := m.findOrAddSet(p, host, key, nil); s != nil {
		return s
	}
	key.host = ""
	p = p.overflow()
	i, found := p.search(key, nil)
	if !found {
		p.sets = slices.Insert(p.sets, i, m.newSet(key))
	}
	return p.sets[i]
}

// findOrAddSet returns a label set, or nil if it is new and the quota is used up.
func (m *Registry) findOrAddSet(p *pathSeries, host *Host, key setKey, clientHost []byte) *labelSet {
	i, found := p.search(key, clientHost)
	if found {
		return p.sets[i]
	}
	isShared, ok := p.ingress.quota.acquire(clientHost == nil && key.isBasic())
	if !ok {
		return nil
	}
	if clientHost != nil {
		key.host = string(clientHost)
	}
	s := m.newSet(key)
	s.serverName = host.ServerName
	s.isShared = isShared
	p.sets = slices.Insert(p.sets, i, s)
	return s
}

func (m *Registry) newSet(key setKey) *labelSet {
	return &labelSet{setKey: key, low: make([]uint16, m.numBuckets)}
}

// isBasic reports whether k is one of the six keys that may use the reserve of an Ingress: a successful GET, or a whole status class.
func (k setKey) isBasic() bool {
	const ok status = 200
	if k.method == methodGet {
		return k.status == ok || k.status == ok.class()
	}
	return k.method == methodOther && k.status == k.status.class()
}

// overflow returns the series for all paths of the Ingress, which need no quota.
func (p *pathSeries) overflow() *pathSeries {
	labels := Labels{Namespace: p.Namespace, Ingress: p.Ingress}
	at := &p.ingress.overflow[0]
	if p.Canary != "" {
		labels.Canary = other
		at = &p.ingress.overflow[1]
	}
	if *at == nil {
		*at = &pathSeries{Labels: labels, ingress: p.ingress}
	}
	return *at
}
