package configdiff

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// unorderedFields are the lists whose order has no effect.
var unorderedFields = wordSet(`RealIP.From TLS.Protocols ProxyTLS.Protocols Settings.KeepaliveDisable CompressorSettings.Types SSISettings.Types
	SubFilterSettings.Types CharsetSettings.Types AdditionSettings.Types LimitSettings.LimitReq LimitSettings.LimitConn Settings.AccessLogs
	CacheSettings.Bypass CacheSettings.NoStore Config.ACMECertificates`)

// implicitDefaults holds what the zero values of fields stand for.
var implicitDefaults = map[string]string{
	"LimitRejection.Status":            "503",
	"LimitRejection.LogLevel":          "error",
	"Upstream.UnavailableStatus":       "502",
	"UserID.Name":                      "uid",
	"UserID.Path":                      "/",
	"BrowserSettings.ModernValue":      "1",
	"BrowserSettings.AncientValue":     "1",
	"CompressionSettings.BrotliWindow": "64k",
}

// settingsOf returns the settings in a field.
func (s *side) settingsOf(f *field, v reflect.Value, prefix string) settings {
	name := strings.Replace(f.name, "*", prefix, 1)
	out := settings{}
	switch list := v.Interface().(type) {
	case []config.AddHeader:
		for _, h := range list {
			out.add(ascii.ToLower(h.Name), name+" "+h.Name, join(" ", s.word(h.Value.Value), flag("always", h.Always), flag("lines", h.SplitsLines)))
		}
	case []config.ErrorPage:
		for _, page := range slices.Backward(list) { // the first one for a status applies
			key := fmt.Sprint(name, " ", page.Code)
			delete(out, key)
			out.add(key, key, join(" ", flag("=", page.Response < 0), flag(fmt.Sprint("=", page.Response), page.Response > 0), s.text(page.Page)))
		}
	case map[string]string:
		for key, text := range list {
			out.add(key, name+" "+key, literal(quote(text)))
		}
	default:
		s.addValues(out, name, f, v)
	}
	return out
}

func (s *side) addValues(out settings, name string, f *field, v reflect.Value) {
	if v.Kind() != reflect.Slice {
		out.add(name, name, s.formatField(f, v))
		return
	}
	var values []value
	for i := range v.Len() {
		values = append(values, s.formatElement(f, v.Index(i)))
	}
	switch f.key {
	case "ProxySettings.HideHeaders", "ProxySettings.PassResponseHeaders", "ProxySettings.IgnoreHeaders":
		for _, header := range values {
			key := ascii.ToLower(header.text)
			out[key] = setting{name: name + " " + header.text, values: []value{literal("on")}}
		}
		return
	case "ProxySettings.Redirects":
		if len(values) == 1 && values[0].id == "default" {
			return
		}
	case "Settings.Index":
		values = []value{join(" ", values...)}
	}
	if unorderedFields[f.key] {
		slices.SortFunc(values, func(a, b value) int { return strings.Compare(a.id, b.id) })
	}
	for _, element := range values {
		out.add(name, name, element)
	}
}

// formatElement is like formatField for an element of a list, which is never empty.
func (s *side) formatElement(f *field, v reflect.Value) value {
	if element := s.formatField(f, v); element.text != "" {
		return element
	}
	return literal(`""`)
}

// formatField is like format, and knows the fields that hold names or have a special notation.
func (s *side) formatField(f *field, v reflect.Value) value {
	if text, ok := implicitDefaults[f.key]; ok && v.IsZero() {
		return literal(text)
	}
	switch f.key {
	case "Settings.SatisfyAny":
		return join("", flag("any", v.Bool()), flag("all", !v.Bool()))
	case "AuthSettings.AuthBasic", "JWT.Realm", "AuthOIDC.Provider":
		if v.Interface().(config.Text).Value == "off" {
			return value{}
		}
	case "CacheSettings.Zone", "PurgeLocation.Zone":
		return s.cacheZone(v.Interface().(config.Text))
	case "Keyval.Zone", "OnDemand.Zone":
		return s.reference(kindKeyvalZone, v.String())
	case "Set.Name":
		return s.word("$" + v.String())
	case "AccessLog.Format":
		return s.reference(kindLogFormat, v.String())
	case "StickyUpstream.Upstreams":
		return s.reference(kindUpstream, v.String())
	case "LimitZone.Rate":
		return formatRate(v.Int())
	case "FilterSettings.LimitRate", "FilterSettings.LimitRateAfter", "ProxySettings.LimitRate", "StreamSettings.UploadRate", "StreamSettings.DownloadRate":
		if size, ok := config.ParseSize(cmp.Or(v.Interface().(config.Text).Value, "0")); ok {
			return literal(formatSize(size))
		}
	}
	return s.format(v)
}

// format returns any part of the model as text. It is empty for an empty string, list or pointer.
func (s *side) format(v reflect.Value) value {
	if (v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface) && v.IsNil() {
		return value{}
	}
	if v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		return s.formatElement(&field{}, v.Elem())
	}
	if directive, ok := s.formatDirective(v.Interface()); ok {
		return directive
	}
	switch v.Kind() {
	case reflect.Bool:
		return join("", flag("on", v.Bool()), flag("off", !v.Bool()))
	case reflect.String:
		return s.plainString(v.String())
	case reflect.Int64:
		return literal(formatSize(v.Int()))
	case reflect.Struct:
		return s.formatStruct(v)
	case reflect.Slice, reflect.Array:
		var parts []value
		for i := range v.Len() {
			parts = append(parts, s.formatElement(&field{}, v.Index(i)))
		}
		return join(",", parts...)
	case reflect.Map:
		var parts []value
		for key, element := range v.Seq2() {
			parts = append(parts, join("=", s.format(key), s.format(element)))
		}
		slices.SortFunc(parts, func(a, b value) int { return strings.Compare(a.id, b.id) })
		return join(",", parts...)
	case reflect.Func:
		return value{}
	}
	return literal(formatNumber(v))
}

// formatStruct returns the fields that are set as parameters.
func (s *side) formatStruct(v reflect.Value) value {
	fields := fieldsOf(v.Type())
	if stringer, ok := v.Interface().(fmt.Stringer); ok && len(fields) == 0 { // such as an address
		return flag(stringer.String(), !v.IsZero())
	}
	var parts []value
	for _, f := range fields {
		member := v.FieldByIndex(f.index)
		if member.IsZero() {
			continue
		}
		switch part := s.formatMember(f, member); {
		case member.Kind() == reflect.Bool:
			parts = append(parts, literal(cmp.Or(f.name, "on")))
		case part.text != "":
			parts = append(parts, join("=", literal(f.name), part))
		}
	}
	return join(" ", parts...)
}

func (s *side) formatMember(f *field, v reflect.Value) value {
	if v.Kind() != reflect.Slice {
		return s.formatField(f, v)
	}
	var parts []value
	for i := range v.Len() {
		parts = append(parts, s.formatElement(f, v.Index(i)))
	}
	return join(",", parts...)
}

// formatDirective formats the types that are easier to read as they are written.
func (s *side) formatDirective(v any) (directive value, ok bool) {
	switch v := v.(type) {
	case time.Duration:
		return literal(formatDuration(v)), true
	case config.Text:
		return s.text(v), true
	case config.Regex:
		return literal(formatRegex(v)), true
	case config.Root:
		path := s.text(v.Path)
		if !v.Alias { // one final slash is dropped, also from $document_root
			path.id = s.word(strings.TrimSuffix(v.Path.Value, "/") + "/").id
		}
		return join(" ", flag("alias", v.Alias), path, flag("for "+quote(v.Prefix), v.Prefix != "")), true
	case config.TryFiles:
		var parts []value
		for _, file := range v.Files {
			parts = append(parts, s.text(file))
		}
		return join(" ", append(parts, s.text(v.Last), flag(fmt.Sprint("=", v.Code), v.Code != 0))...), true
	case config.Expires:
		kind := []string{"off", "epoch", "max", "", "modified", "daily at", ""}[v.Kind]
		hasTime := v.Time != 0 || v.Kind == config.ExpiresAfterAccess
		return join(" ", literal(kind), flag("modified", v.Modified), flag(formatDuration(v.Time), hasTime), s.text(v.Value)), true
	case config.LimitReq:
		return join(" ",
			join("=", literal("zone"), s.reference(kindLimitZone, v.Zone)),
			flag(fmt.Sprint("burst=", v.Burst), v.Burst != 0),
			flag("nodelay", v.Delay == config.LimitReqNoDelay),
			flag(fmt.Sprint("delay=", v.Delay), v.Delay != 0 && v.Delay != config.LimitReqNoDelay),
		), true
	case config.ACMEIssuer:
		return join(" ", s.formatStruct(reflect.ValueOf(v)), literal(strings.Join(v.ChallengesFor("example.com"), ","))), true
	case config.LimitConn:
		return join(" ", s.reference(kindLimitZone, v.Zone), literal(strconv.Itoa(v.Number))), true
	case config.RealIPSource:
		return join(" ", flag("unix:", v.Unix), flag(v.Prefix.String(), v.Prefix.IsValid()), literal(v.Host)), true
	case config.AccessRule:
		verb := join("", flag("allow", v.Allow), flag("deny", !v.Allow))
		return join(" ", verb, flag("all", v.All), flag("unix:", v.Unix), flag(v.Prefix.String(), v.Prefix.IsValid()), s.text(v.Condition)), true
	}
	return value{}, false
}

// flag returns text if it is set, and otherwise an empty value.
func flag(text string, isSet bool) value {
	if !isSet {
		return value{}
	}
	return literal(text)
}

// quote returns text as one word. It keeps the backslashes of a word without quotes, as of a regular expression.
func quote(text string) string {
	if text == "" || strings.ContainsAny(text, " \t\r\n;\"") {
		return strconv.Quote(text)
	}
	return text
}

func formatRegex(r config.Regex) string {
	if r.NoCase {
		return "~* " + quote(r.Pattern)
	}
	return "~ " + quote(r.Pattern)
}

func formatNumber(v reflect.Value) string {
	if names := strings.Fields(enumNames[v.Type()]); len(names) > 0 && v.Uint() < uint64(len(names)) {
		return names[v.Uint()]
	}
	if names := strings.Fields(bitNames[v.Type()]); len(names) > 0 && v.Uint() < 1<<len(names) {
		var set []string
		for i, name := range names {
			if v.Uint()&(1<<i) != 0 {
				set = append(set, name)
			}
		}
		return cmp.Or(strings.Join(set, " "), "off")
	}
	return fmt.Sprint(v.Interface())
}

func formatSize(n int64) string {
	for i, unit := range []string{"g", "m", "k"} {
		if size := int64(1) << (30 - 10*i); n != 0 && n%size == 0 {
			return fmt.Sprint(n/size, unit)
		}
	}
	return fmt.Sprint(n)
}

func formatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d != 0 && d%day == 0:
		return fmt.Sprint(int64(d/day), "d")
	case d != 0 && d%time.Hour == 0:
		return fmt.Sprint(int64(d/time.Hour), "h")
	case d%time.Second == 0:
		return fmt.Sprint(int64(d/time.Second), "s")
	}
	return d.String()
}

// formatRate takes the requests per 1000 seconds.
func formatRate(rate int64) value {
	if rate%1000 == 0 {
		return flag(fmt.Sprint(rate/1000, "r/s"), rate != 0)
	}
	return value{text: fmt.Sprint((rate*60+999)/1000, "r/m"), id: fmt.Sprint(rate)}
}

func (s *side) formatAny(v any) value { return s.format(reflect.ValueOf(v)) }
