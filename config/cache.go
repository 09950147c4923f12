package config

import (
	"io/fs"
	"strings"
	"time"
)

// Cache defaults.
const (
	DefaultCacheKey      = "$scheme$proxy_host$request_uri"
	defaultCacheInactive = 10 * time.Minute
	minKeysZone          = 2 * pageSize
)

func defaultCacheSettings() CacheSettings {
	return CacheSettings{
		Key: Text{Value: DefaultCacheKey}, Methods: CacheGet | CacheHead, MinUses: 1, ConvertHead: true,
		LockTimeout: 5 * time.Second, LockAge: 5 * time.Second, MaxRangeOffset: -1, RFC: true,
		Store: Store{Access: 0o600},
	}
}

// setCachePath parses the directory and parameters of proxy_cache_path.
func setCachePath(s *scope, d *Directive) error {
	throttle := CacheThrottle{Files: 100, Sleep: 50 * time.Millisecond, Threshold: 200 * time.Millisecond}
	c := &CachePath{
		Pos: d.Pos, Path: s.prefixPath(d.Args[0]), UseTempPath: true, Inactive: defaultCacheInactive,
		Manager: throttle, Loader: throttle, Purger: CacheThrottle{Files: 10, Sleep: throttle.Sleep, Threshold: throttle.Sleep},
	}
	if len(c.Path) > 1 {
		c.Path = strings.TrimRight(c.Path, "/")
	}
	for _, a := range d.Args[1:] {
		name, v, found := strings.Cut(a, "=")
		if !found {
			return d.Pos.Errorf(`invalid parameter "%s"`, a)
		}
		if err := c.parseParam(d, name, v); err != nil {
			return err
		}
		if a == "purger=off" {
			s.addNote(d, a, Ignored, "what a purge by prefix has hit is removed in the background in any case")
		}
	}
	if c.Zone == "" {
		return d.Pos.Errorf(`"%s" must have "keys_zone" parameter`, d.Name)
	}
	if findDeclared[CachePath](s.builder, s.cfg.HTTP, "cache zone", c.Zone) != nil {
		return d.Pos.Errorf(`duplicate zone "%s"`, c.Zone)
	}
	if o := findDeclared[CachePath](s.builder, s.cfg.HTTP, "cache path", c.Path); o != nil {
		return d.Pos.Errorf(`the same path name "%s" used in %s and`, c.Path, o.Pos)
	}
	declare(s.builder, s.cfg.HTTP, "cache zone", c.Zone, c)
	declare(s.builder, s.cfg.HTTP, "cache path", c.Path, c)
	s.cfg.HTTP.CachePaths = append(s.cfg.HTTP.CachePaths, c)
	return nil
}

// parseParam parses one name=value parameter of proxy_cache_path.
func (c *CachePath) parseParam(d *Directive, name, v string) error {
	ok := true
	switch name {
	case "levels":
		if c.Levels, ok = parseCacheLevels(v); !ok {
			return d.Pos.Errorf(`invalid "levels" "levels=%s"`, v)
		}
		return nil
	case "keys_zone":
		zone, bytes, _ := strings.Cut(v, ":")
		if c.Size, ok = parseSize(bytes); !ok || zone == "" || c.Size < minKeysZone {
			return d.Pos.Errorf(`invalid keys zone size "keys_zone=%s"`, v)
		}
		c.Zone = zone
		return nil
	case "use_temp_path":
		c.UseTempPath = v == "on"
		if v != "on" && v != "off" {
			return d.Pos.Errorf(`invalid use_temp_path value "%s", it must be "on" or "off"`, v)
		}
		return nil
	case "purger":
		c.Purge = v == "on"
		ok = v == "on" || v == "off"
	case "inactive":
		c.Inactive, ok = parseTime(v, true)
	case "max_size":
		c.MaxSize, ok = parseOffset(v)
	case "min_free":
		c.MinFree, ok = parseOffset(v)
	default:
		return c.parseThrottleParam(d, name, v)
	}
	if !ok {
		return d.Pos.Errorf(`invalid %s value "%s=%s"`, name, name, v)
	}
	return nil
}

// parseThrottleParam parses the manager_*, loader_* and purger_* parameters.
func (c *CachePath) parseThrottleParam(d *Directive, name, v string) (err error) {
	prefix, suffix, _ := strings.Cut(name, "_")
	p := map[string]*CacheThrottle{"manager": &c.Manager, "loader": &c.Loader, "purger": &c.Purger}[prefix]
	ok := true
	switch {
	case p == nil:
		return d.Pos.Errorf(`invalid parameter "%s=%s"`, name, v)
	case suffix == "files":
		p.Files, ok = parseNumber(v)
	case suffix == "sleep":
		p.Sleep, ok = parseTime(v, false)
	case suffix == "threshold":
		p.Threshold, ok = parseTime(v, false)
	default:
		return d.Pos.Errorf(`invalid parameter "%s=%s"`, name, v)
	}
	if !ok {
		return d.Pos.Errorf(`invalid %s value "%s=%s"`, name, name, v)
	}
	return nil
}

// parseCacheLevels parses a value like "1:2:2": at most three levels, each 1 or 2.
func parseCacheLevels(v string) (levels []int, ok bool) {
	for _, l := range strings.Split(v, ":") {
		if l != "1" && l != "2" || len(levels) == 3 {
			return nil, false
		}
		levels = append(levels, int(l[0]-'0'))
	}
	return levels, true
}

// setCache parses "off" or a zone name, which may contain variables.
func setCache(s *scope, d *Directive) error {
	c := &s.settings.ProxySettings.Cache
	if d.Args[0] == "off" {
		c.Zone = Text{}
		return nil
	}
	if s.seen["proxy_store"] && c.Store.On {
		return directiveError(d, `is incompatible with "proxy_store"`)
	}
	c.Zone, c.Store.On = d.text(0), false
	return nil
}

// setCacheValid parses status codes and a time. A time alone applies to 200, 301 and 302.
func setCacheValid(s *scope, d *Directive) error {
	last := len(d.Args) - 1
	t, ok := parseTime(d.Args[last], true)
	if !ok {
		return d.Pos.Errorf(`invalid time value "%s"`, d.Args[last])
	}
	list := &s.settings.ProxySettings.Cache.Valid
	if last == 0 {
		appendList(s, d.Name, list, CacheValid{200, t}, CacheValid{301, t}, CacheValid{302, t})
		return nil
	}
	for _, a := range d.Args[:last] {
		status, ok := 0, true
		if a != "any" {
			status, ok = parseNumber(a)
			ok = ok && status >= 100 && status <= 599
		}
		if !ok {
			return d.Pos.Errorf(`invalid status "%s"`, a)
		}
		appendList(s, d.Name, list, CacheValid{status, t})
	}
	return nil
}

// setStore parses "on", "off" or a file name.
func setStore(s *scope, d *Directive) error {
	c := &s.settings.ProxySettings.Cache
	c.Store.On, c.Store.Path = false, Text{}
	switch d.Args[0] {
	case "off":
		return nil
	case "on":
	default:
		c.Store.Path = d.text(0)
	}
	if s.seen["proxy_cache"] && !c.Zone.IsZero() {
		return directiveError(d, `is incompatible with "proxy_cache"`)
	}
	c.Store.On, c.Zone = true, Text{}
	return nil
}

// setStoreAccess parses "user:rw group:rw all:r".
func setStoreAccess(s *scope, d *Directive) error {
	mode := fs.FileMode(0o600)
	for _, a := range d.Args {
		prefix, suffix, _ := strings.Cut(a, ":")
		shift, ok := map[string]int{"user": 6, "group": 3, "all": 0}[prefix]
		bits, ok2 := map[string]fs.FileMode{"rw": 6, "r": 4}[suffix]
		if !ok || !ok2 {
			return d.Pos.Errorf(`invalid value "%s"`, a)
		}
		if prefix == "all" {
			mode |= bits<<3 | bits
		}
		mode |= bits << shift
	}
	s.settings.ProxySettings.Cache.Store.Access = mode
	return nil
}

// checkCache rejects an undefined cache zone. Names with variables are looked up per request instead.
func (b *builder) checkCache(s *Settings) error {
	zone := s.ProxySettings.Cache.Zone
	if zone.IsZero() || hasVars(zone.Value) || findDeclared[CachePath](b, b.cfg.HTTP, "cache zone", zone.Value) != nil {
		return nil
	}
	return zone.Pos.Errorf(`"proxy_cache" zone "%s" is unknown`, zone.Value)
}
