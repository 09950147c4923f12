package config

import (
	"net/netip"
	"strings"
	"time"
)

// GeoIP is a MaxMind database and the variables read from it. It comes from a geoip2 block, or from geoip_country,
// geoip_city or geoip_org, which are shorthands for one.
type GeoIP struct {
	Pos     Pos
	File    string        // absolute
	Reload  time.Duration // interval between checks for a changed file; 0 disables
	Proxies *GeoIPProxies // trusted proxies, for which the forwarded client address is used
	Vars    []GeoIPVar
}

// GeoIPVar is a variable read from a GeoIP database.
type GeoIPVar struct {
	Pos     Pos
	Name    string // without $
	Default string
	Source  Text       // address to look up; the client's if zero
	Paths   [][]string // paths to the value; the first that exists wins
	About   bool       // Paths names database metadata, not a record field
	Form    GeoIPForm
}

// GeoIPForm is the output format of a value.
type GeoIPForm uint8

// Values of GeoIPForm.
const (
	GeoIPPlain   GeoIPForm = iota
	GeoIPAlpha3            // two-letter country code converted to three letters
	GeoIPDegrees           // four decimals
)

// GeoIPProxies holds geoip_proxy or geoip2_proxy and the matching _recursive directive.
type GeoIPProxies struct {
	From      []netip.Prefix
	Recursive bool
}

// GeoIPSettings holds the GeoIP databases of an http block.
type GeoIPSettings struct {
	Databases []*GeoIP
	GeoIP     GeoIPProxies // for the legacy directives
	GeoIP2    GeoIPProxies
}

func geoIPDirectives() []directiveSpec {
	legacy := func(name string, vars ...GeoIPVar) directiveSpec {
		return directiveSpec{name: name, contexts: InHTTP, args: args1 | args2, set: setLegacyGeoIP(vars), nginxDiff: "the database is one of MaxMind's current format, .mmdb"}
	}
	proxies := func(name string, of func(*scope) *GeoIPProxies) []directiveSpec {
		return []directiveSpec{
			{name: name, contexts: InHTTP, args: args1, repeatable: true, set: func(s *scope, d *Directive) error {
				p, ok := s.parseNetwork(d, d.Args[0])
				if !ok {
					return d.Pos.Errorf(`invalid network "%s"`, d.Args[0])
				}
				of(s).From = append(of(s).From, p)
				return nil
			}},
			{name: name + "_recursive", contexts: InHTTP, args: argsFlag, set: flag(func(s *scope) *bool { return &of(s).Recursive })},
		}
	}
	variable := func(name string, path ...string) GeoIPVar { return GeoIPVar{Name: name, Paths: [][]string{path}} }
	withForm := func(form GeoIPForm, v GeoIPVar) GeoIPVar { v.Form = form; return v }
	return concatSpecs([]directiveSpec{
		{name: "geoip2", contexts: InHTTP, args: args1 | argsBlock, repeatable: true, set: setGeoIP2,
			reason: "as the module of that name; the database is read into memory, and stays as it was where a new one cannot be read"},
		legacy("geoip_country", variable("geoip_country_code", "country", "iso_code"), variable("geoip_country_name", "country", "names", "en"),
			withForm(GeoIPAlpha3, variable("geoip_country_code3", "country", "iso_code"))),
		legacy("geoip_city", variable("geoip_city_country_code", "country", "iso_code"), variable("geoip_city_country_name", "country", "names", "en"),
			withForm(GeoIPAlpha3, variable("geoip_city_country_code3", "country", "iso_code")), variable("geoip_city_continent_code", "continent", "code"),
			variable("geoip_region", "subdivisions", "0", "iso_code"), variable("geoip_region_name", "subdivisions", "0", "names", "en"),
			variable("geoip_city", "city", "names", "en"), variable("geoip_postal_code", "postal", "code"), variable("geoip_dma_code", "location", "metro_code"),
			variable("geoip_area_code", "location", "area_code"), // only in obsolete databases
			withForm(GeoIPDegrees, variable("geoip_latitude", "location", "latitude")), withForm(GeoIPDegrees, variable("geoip_longitude", "location", "longitude"))),
		legacy("geoip_org", GeoIPVar{Name: "geoip_org", Paths: [][]string{{"organization"}, {"autonomous_system_organization"}, {"isp"}}}),
	}, proxies("geoip_proxy", func(s *scope) *GeoIPProxies { return &s.http.GeoIP }),
		proxies("geoip2_proxy", func(s *scope) *GeoIPProxies { return &s.http.GeoIP2 }))
}

// setLegacyGeoIP parses "FILE [utf8]". Values are always UTF-8.
func setLegacyGeoIP(vars []GeoIPVar) setter {
	return func(s *scope, d *Directive) error {
		if len(d.Args) == 2 && d.Args[1] != "utf8" {
			return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[1])
		}
		g := &GeoIP{Pos: d.Pos, Proxies: &s.http.GeoIP, Vars: append([]GeoIPVar(nil), vars...)}
		for i := range g.Vars {
			g.Vars[i].Pos = d.Pos
		}
		return s.addGeoIP(d, g)
	}
}

// addGeoIP registers a database whose file is the directive's first argument.
func (s *scope) addGeoIP(d *Directive, g *GeoIP) error {
	if strings.HasSuffix(d.Args[0], ".dat") {
		return d.Pos.Errorf(`"%s" is a database of the old format, which MaxMind no longer publishes: name the .mmdb file that took its place`, d.Args[0])
	}
	g.File = s.confPath(d.Args[0])
	s.http.Databases = append(s.http.Databases, g)
	return nil
}

// setGeoIP2 parses a geoip2 block.
func setGeoIP2(s *scope, d *Directive) error {
	g := &GeoIP{Pos: d.Pos, Proxies: &s.http.GeoIP2}
	for _, line := range d.Block {
		switch {
		case line.Open:
			return line.Pos.Errorf(`unexpected "{"`)
		case line.Name != "auto_reload":
			v, err := parseGeoIPVar(line)
			if err != nil {
				return err
			}
			g.Vars = append(g.Vars, v)
		case len(line.Args) != 1:
			return line.Pos.Errorf(`invalid number of arguments in "auto_reload" directive`)
		default:
			var ok bool
			if g.Reload, ok = parseTime(line.Args[0], true); !ok {
				return directiveError(line, "invalid value")
			}
		}
	}
	return s.addGeoIP(d, g)
}

// parseGeoIPVar parses "$name [default=…] [source=…] path…" or "$name metadata NAME".
func parseGeoIPVar(d *Directive) (v GeoIPVar, err error) {
	v.Pos = d.Pos
	if v.Name, err = parseVariableName(d, d.Name); err != nil {
		return v, err
	}
	var path []string
	for i, a := range d.Args {
		if value, ok := strings.CutPrefix(a, "default="); ok && len(path) == 0 {
			v.Default = value
		} else if value, ok := strings.CutPrefix(a, "source="); ok && len(path) == 0 {
			v.Source = d.text(i)
			v.Source.Value = value
		} else {
			path = append(path, a)
		}
	}
	if len(path) == 0 {
		return v, d.Pos.Errorf(`the path to the value of "$%s" is missing`, v.Name)
	}
	if path[0] == "metadata" {
		v.About, path = true, path[1:]
		if len(path) != 1 || path[0] != "build_epoch" && path[0] != "last_check" && path[0] != "last_change" {
			return v, d.Pos.Errorf(`"metadata" of "$%s" must be build_epoch, last_check or last_change`, v.Name)
		}
	}
	v.Paths = [][]string{path}
	return v, nil
}
