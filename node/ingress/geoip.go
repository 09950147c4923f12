package ingress

import (
	"maps"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// geoIPFilePrefix starts the names of the databases among the files of a translation.
const geoIPFilePrefix = "geoip/"

// geoIPFields returns the variables of a MaxMind edition, each as its name after "$geoip2_" and its path in a record.
func geoIPFields(edition string) []string {
	place := func(name, record string) []string {
		return []string{name + "_code " + record + " iso_code", name + "_name " + record + " names en", name + "_geoname_id " + record + " geoname_id"}
	}
	switch edition {
	case "Country":
		return append(place("country", "country"),
			"continent_code continent code", "continent_name continent names en", "continent_geoname_id continent geoname_id")
	case "City":
		return slices.Concat(place("city_country", "country"), place("region", "subdivisions 0"), place("subregion", "subdivisions 1"), []string{
			"city city names en", "city_geoname_id city geoname_id", "city_continent_code continent code", "city_continent_name continent names en",
			"postal_code postal code", "dma_code location metro_code", "time_zone location time_zone",
			"latitude location latitude", "longitude location longitude",
		})
	case "ASN":
		return []string{"asn autonomous_system_number", "org autonomous_system_organization"}
	case "ISP":
		return []string{"asn default=0 autonomous_system_number", "isp isp", "isp_org organization"}
	case "Connection-Type":
		return []string{"connection_type connection_type"}
	case "Anonymous-IP":
		list := []string{"is_anon is_anonymous"}
		for _, name := range []string{"is_anonymous", "is_anonymous_vpn", "is_hosting_provider", "is_public_proxy", "is_tor_exit_node"} {
			list = append(list, name+" default=0 "+name)
		}
		return list
	}
	return nil
}

func (s *settings) addGeoIP() {
	v := s.values["use-geoip2"]
	if !v.isTrue() {
		return
	}
	hasDatabase := false
	for _, name := range slices.Sorted(maps.Keys(s.GeoIPDatabases)) {
		_, edition, _ := strings.Cut(strings.TrimSuffix(name, ".mmdb"), "-")
		var content directives
		for _, field := range geoIPFields(edition) {
			words := ascii.Fields(field)
			content.add(v.pos, "$geoip2_"+words[0], words[1:]...)
		}
		if content != nil {
			hasDatabase = true
			s.keyFiles[geoIPFilePrefix+name] = s.GeoIPDatabases[name]
			s.http.addBlock(v.pos, content, "geoip2", geoIPFilePrefix+name)
		}
	}
	if !hasDatabase {
		s.findings.add(v.name, Ignored, "--geoip-dir has no database such as GeoLite2-City.mmdb, and weir downloads none")
	}
}
