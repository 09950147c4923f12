package config

import (
	"net/netip"
	"slices"
	"strings"
	"time"
)

// GeoIP is a MaxMind database and the variables read from it. It comes from a geoip2 block, or from geoip_country,
// geoip_city or geoip_org, which are shorthands for one.
type GeoIP struct {
	Pos     Pos
	File    string        // absolute path of the database
	Reload  time.Duration // interval between checks for a changed file; 0 disables
	Proxies *GeoIPProxies // trusted proxies, for which the forwarded client address is used
	Vars    []GeoIPVar
}

// GeoIPVar is a variable read from a GeoIP database.
type GeoIPVar struct {
	Pos      Pos
	Name     string // variable name, without the $
	Default  string
	Source   Text       // address to look up; if unset, the client's
	Paths    [][]string // key paths into the database record; the first that exists is used
	Metadata bool       // the variable reads the database's metadata, not the record of an address
	Form     GeoIPValueFormat
}

// GeoIPValueFormat is the output format of a value.
type GeoIPValueFormat uint8

// Values of GeoIPValueFormat.
const (
	GeoIPPlain   GeoIPValueFormat = iota
	GeoIPAlpha3                   // two-letter country code converted to three letters
	GeoIPDegrees                  // latitude or longitude with four decimal places
)

// GeoIPProxies holds geoip_proxy or geoip2_proxy and the matching _recursive directive.
type GeoIPProxies struct {
	From      []netip.Prefix
	Recursive bool
}

// GeoIPSettings holds the GeoIP databases of an http block.
type GeoIPSettings struct {
	Databases []*GeoIP
	GeoIP     GeoIPProxies // trusted proxies for geoip_country, geoip_city and geoip_org
	GeoIP2    GeoIPProxies
}

func geoIPDirectives() []directiveSpec {
	legacy := func(name string, vars ...GeoIPVar) directiveSpec {
		return directiveSpec{
			name:            name,
			allowedContexts: InHTTP,
			allowedArgs:     args1 | args2,
			apply:           legacyGeoIPSetter(vars),
			nginxDifference: "the database must be in MaxMind's .mmdb format, not the legacy .dat format",
		}
	}
	proxies := func(name string, of func(*blockScope) *GeoIPProxies) []directiveSpec {
		return []directiveSpec{
			{name: name, allowedContexts: InHTTP, allowedArgs: args1, repeatable: true, apply: func(s *blockScope, d *Directive) error {
				p, ok := s.parseNetwork(d, d.Args[0])
				if !ok {
					return d.Pos.Errorf(`invalid network "%s"`, d.Args[0])
				}
				of(s).From = append(of(s).From, p)
				return nil
			}},
			{
				name:            name + "_recursive",
				allowedContexts: InHTTP,
				allowedArgs:     argsFlag,
				apply:           flagSetter(func(s *blockScope) *bool { return &of(s).Recursive }),
			},
		}
	}
	variable := func(name string, path ...string) GeoIPVar { return GeoIPVar{Name: name, Paths: [][]string{path}} }
	withForm := func(form GeoIPValueFormat, v GeoIPVar) GeoIPVar { v.Form = form; return v }
	return slices.Concat([]directiveSpec{
		{name: "geoip2", allowedContexts: InHTTP, allowedArgs: args1 | argsBlock, repeatable: true, apply: setGeoIP2,
			supportNote: "compatible with the third-party geoip2 module; " +
				"the database is loaded into memory, and the previous one stays in use if a reload fails"},
		legacy("geoip_country", variable("geoip_country_code", "country", "iso_code"), variable("geoip_country_name", "country", "names", "en"),
			withForm(GeoIPAlpha3, variable("geoip_country_code3", "country", "iso_code"))),
		legacy("geoip_city", variable("geoip_city_country_code", "country", "iso_code"), variable("geoip_city_country_name", "country", "names", "en"),
			withForm(GeoIPAlpha3, variable("geoip_city_country_code3", "country", "iso_code")), variable("geoip_city_continent_code", "continent", "code"),
			variable("geoip_region", "subdivisions", "0", "iso_code"), variable("geoip_region_name", "subdivisions", "0", "names", "en"),
			variable("geoip_city", "city", "names", "en"), variable("geoip_postal_code", "postal", "code"),
			variable("geoip_dma_code", "location", "metro_code"),
			variable("geoip_area_code", "location", "area_code"), // only obsolete GeoIP databases have area codes
			withForm(GeoIPDegrees, variable("geoip_latitude", "location", "latitude")),
			withForm(GeoIPDegrees, variable("geoip_longitude", "location", "longitude"))),
		legacy("geoip_org", GeoIPVar{Name: "geoip_org", Paths: [][]string{{"organization"}, {"autonomous_system_organization"}, {"isp"}}}),
	}, proxies("geoip_proxy", func(s *blockScope) *GeoIPProxies { return &s.httpBlock.GeoIP }),
		proxies("geoip2_proxy", func(s *blockScope) *GeoIPProxies { return &s.httpBlock.GeoIP2 }))
}

// legacyGeoIPSetter returns the setter of geoip_country, geoip_city or geoip_org, which defines vars. The "utf8"
// argument has no effect: values are always UTF-8.
func legacyGeoIPSetter(vars []GeoIPVar) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		if len(d.Args) == 2 && d.Args[1] != "utf8" {
			return invalidParam(d, d.Args[1])
		}
		g := &GeoIP{Pos: d.Pos, Proxies: &s.httpBlock.GeoIP, Vars: slices.Clone(vars)}
		for i := range g.Vars {
			g.Vars[i].Pos = d.Pos
		}
		return s.addGeoIP(d, g)
	}
}

// addGeoIP registers a database whose file is the directive's first argument.
func (s *blockScope) addGeoIP(d *Directive, g *GeoIP) error {
	if strings.HasSuffix(d.Args[0], ".dat") {
		return d.Pos.Errorf(`GeoIP database "%s" is in the discontinued .dat format, use an .mmdb database instead`, d.Args[0])
	}
	g.File = s.fileFromConfDir(d.Pos, d.Args[0], FileInput)
	s.httpBlock.Databases = append(s.httpBlock.Databases, g)
	return nil
}

// setGeoIP2 parses a geoip2 block.
func setGeoIP2(s *blockScope, d *Directive) error {
	g := &GeoIP{Pos: d.Pos, Proxies: &s.httpBlock.GeoIP2}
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
			return argCountError(line)
		default:
			var ok bool
			g.Reload, ok = parseTime(line.Args[0], true)
			if !ok {
				return directiveError(line, "invalid value")
			}
		}
	}
	return s.addGeoIP(d, g)
}

// parseGeoIPVar parses "$name [default=…] [source=…] path…" or "$name metadata NAME".
func parseGeoIPVar(d *Directive) (v GeoIPVar, err error) {
	v.Pos = d.Pos
	v.Name, err = parseVariableName(d, d.Name)
	if err != nil {
		return v, err
	}
	var path []string
	for i, a := range d.Args {
		if value, ok := strings.CutPrefix(a, "default="); ok && len(path) == 0 {
			v.Default = value
		} else if value, ok := strings.CutPrefix(a, "source="); ok && len(path) == 0 {
			v.Source = d.argText(i)
			v.Source.Value = value
		} else {
			path = append(path, a)
		}
	}
	if len(path) == 0 {
		return v, d.Pos.Errorf(`no database lookup path is specified for variable "$%s"`, v.Name)
	}
	if path[0] == "metadata" {
		v.Metadata = true
		path = path[1:]
		if len(path) != 1 || (path[0] != "build_epoch" && path[0] != "last_check" && path[0] != "last_change") {
			return v, d.Pos.Errorf(`"metadata" of "$%s" must be build_epoch, last_check or last_change`, v.Name)
		}
	}
	v.Paths = [][]string{path}
	return v, nil
}
