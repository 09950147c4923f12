package apishape

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// normalize returns an output as the scripts hold it. Object keys are sorted. What varies between runs is replaced, and
// keeps its JSON type: text by a word in angle brackets, and a number by -1. It drops headers and members that recorded lacks.
func (e *environment) normalize(o output, recorded string) string {
	if o.brief {
		return o.status + "\n"
	}
	lines := []string{o.status}
	for _, header := range o.headers {
		name, _, _ := strings.Cut(header, ":")
		if recorded == "" || strings.Contains(recorded, "\n"+name+":") {
			lines = append(lines, strings.TrimSpace(e.normalizeText(header)))
		}
	}
	stdout, stderr, hasStderr := strings.Cut(o.body, stderrMark)
	recordedStdout, recordedStderr, _ := strings.Cut(recorded, stderrMark)
	lines = append(lines, e.normalizeBody(stdout, recordedStdout)...)
	if hasStderr {
		lines = append(lines, strings.TrimSpace(stderrMark))
		lines = append(lines, e.normalizeBody(stderr, recordedStderr)...)
	}
	return strings.Join(lines, "\n") + "\n"
}

func (e *environment) normalizeBody(body, recorded string) (lines []string) {
	if json.Valid([]byte(body)) {
		var value any
		decoder := json.NewDecoder(strings.NewReader(body))
		decoder.UseNumber()
		_ = decoder.Decode(&value) // it is valid
		value = e.normalizeValue("", value)
		dropAddedMembers(value, recordedValue(recorded))
		return []string{format(value, "", 0)}
	}
	for line := range strings.Lines(body) {
		lines = append(lines, strings.TrimSpace("| "+e.normalizeText(line)))
	}
	return lines
}

var jsonBody = regexp.MustCompile(`(?ms)^[{[].*`)

// recordedValue returns the JSON value in a recorded output, or nil.
func recordedValue(recorded string) (value any) {
	_ = json.Unmarshal([]byte(jsonBody.FindString(recorded)), &value) // it may have none
	return value
}

// dropAddedMembers deletes the members of the objects in value that the corresponding objects in recorded lack.
func dropAddedMembers(value, recorded any) {
	switch v := value.(type) {
	case map[string]any:
		known, isObject := recorded.(map[string]any)
		for key, member := range v {
			if _, isKnown := known[key]; isObject && !isKnown {
				delete(v, key)
			}
			dropAddedMembers(member, known[key])
		}
	case []any:
		known, _ := recorded.([]any)
		for i := range min(len(v), len(known)) {
			dropAddedMembers(v[i], known[i])
		}
	}
}

type replacement struct {
	pattern *regexp.Regexp
	with    string
}

func replace(pattern, with string) replacement {
	return replacement{pattern: regexp.MustCompile(pattern), with: with}
}

var textReplacements = []replacement{
	replace(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)`, "<time>"),
	replace(`-[0-9a-f]{8}\b`, "-<hex8>"),
	replace(`\d+ of the last \d+`, "<number> of the last <number>"),
	replace(`^[A-Z2-7]{12}$`, "<base32>"),
	replace(`\bversion \d+\.\S+`, "version <version>"),
	replace(`^weir \d+\.\d+\.\d+,`, "weir <version>,"),
	replace(`(Go value of type) \S+`, "$1 <type>"),
	replace(`(is unreachable): .*`, "$1: <cause>"),
	replace(`\b[0-9a-f]{64}\b`, "<hex64>"),
	replace(`\b[0-9a-f]{32}\b`, "<hex32>"),
	replace(`\b[0-9a-f]{16}\b`, "<hex16>"),
	replace(`127\.0\.0\.1:\d{5}\b`, "127.0.0.1:<port>"),
	replace(`^(X-Weir-.*Index|id): \d+$`, "$1: <number>"),
	replace(`^Etag: "[^"]*\d[^"]*"$`, `Etag: "<tag>"`),
	replace(`\b(change|index|pid|process) \d+`, "$1 <number>"),
	replace(`(unsupported control protocol version in "[^"]*").*`, "$1"),           // the versions may change
	replace(`(\(no -----BEGIN line\)); convert DER or PKCS#12 with openssl`, "$1"), // COMPAT(0.3.0): it lacks this hint
	replace(`\bFailover(BGPStatus|HookStatus|VirtualIP)$`, "Monitor$1"),            // COMPAT(0.3.0): its names of three OpenAPI schemas
}

func (e *environment) normalizeText(text string) string {
	text = strings.NewReplacer(e.bin.server, "$SERVER", e.dir, "$DIR", e.subnet+".", "$NET.").Replace(text)
	if e.mask != nil {
		text = e.mask.ReplaceAllString(text, "<masked>")
	}
	for _, r := range textReplacements {
		text = r.pattern.ReplaceAllString(text, r.with)
	}
	return text
}

// pathPattern matches the paths of JSON values, such as ".nodes.index", that end in one of the space-separated patterns.
// Array elements have the path of their array.
func pathPattern(patterns string) *regexp.Regexp {
	return regexp.MustCompile(`\.(` + strings.Join(strings.Fields(patterns), "|") + `)$`)
}

var (
	// varyingNumbers may have any value.
	varyingNumbers = pathPattern(`(uptime|p\d\d|sum|response|connect|header|duration)_ms \w*per_second seconds probes points applied_index
		health_checks\.(fails|probed_here)
		traffic\.\w+ connections(\.\w+)? gossip\.\w+ sticky_sessions\.(updates_\w+|lookups) in_flight idle_connections`)
	// varyingPositives are either always 0 or never.
	varyingPositives = pathPattern(`(last_)?index modified undoes term pid (plus_)?id plus_parent bytes sent received used boot
		sum_us checks failed_checks`)
	// varyingStrings are either always empty or never.
	varyingStrings = pathPattern(`(weir_)?version build histogram token (config_)?hash digest etag events\.id`)
	// varyingSeries are arrays of measurements.
	varyingSeries = pathPattern(`buckets series\.(requests|errors|responses_4xx|failed_attempts|received|sent|p\d\d_ms)`)
	// varyingMembers are present in some runs only.
	varyingMembers = pathPattern(`gossip\.key_pending gaps idle_ms waits wait_ms paths_by_latency (paths\w*|clients\w*|top)\.latency`)
	// openAPIDetails are the parts of the OpenAPI document that may be reworded, or are arrays that may grow.
	openAPIDetails = pathPattern(`paths\..*\.(parameters|summary|description|tags|headers|default) schemas\.\w+\.required`)
	// unorderedArrays have no defined order.
	unorderedArrays = pathPattern(`counters`)
	userNames       = pathPattern(`actor`)
)

// environmentalKinds are the kinds of problems that depend on the machine and its load, or expire during a slow run.
var environmentalKinds = []any{"packet_loss", "short_of_cpu", "clock_skew", "low_disk_space", "failed_attempts"}

func isIgnoredMember(path string) bool {
	if strings.HasPrefix(path, ".components.") || strings.HasPrefix(path, ".paths./") {
		return openAPIDetails.MatchString(path)
	}
	return varyingMembers.MatchString(path)
}

func (e *environment) normalizeValue(path string, value any) any {
	switch v := value.(type) {
	case map[string]any:
		out := map[string]any{}
		for key, member := range v {
			if !isIgnoredMember(path + "." + key) {
				out[e.normalizeText(key)] = e.normalizeValue(path+"."+key, member)
			}
		}
		return out
	case []any:
		return e.normalizeArray(path, v)
	case json.Number:
		if varyingNumbers.MatchString(path) || (v != "0" && varyingPositives.MatchString(path)) {
			return -1
		}
	case string:
		return e.normalizeString(path, v)
	}
	return value
}

func (e *environment) normalizeArray(path string, array []any) []any {
	out := []any{}
	for _, element := range array {
		object, isObject := element.(map[string]any)
		if !isObject && varyingSeries.MatchString(path) {
			return []any{-1}
		}
		if !slices.Contains(environmentalKinds, object["kind"]) && !isSlowTrace(object) {
			out = append(out, e.normalizeValue(path, element))
		}
	}
	if unorderedArrays.MatchString(path) {
		slices.SortFunc(out, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	}
	return out
}

// isSlowTrace reports whether object is the trace of a successful request that a busy machine has delayed.
func isSlowTrace(object map[string]any) bool {
	attempts, isTrace := object["attempts"].([]any)
	duration, _ := object["duration_ms"].(json.Number)
	ms, _ := duration.Int64()
	hasSucceeded := object["status"] == json.Number("200") && len(attempts) <= 1
	return isTrace && hasSucceeded && ms >= 100
}

func (e *environment) normalizeString(path, text string) string {
	switch {
	case text == "":
	case varyingStrings.MatchString(path):
		return "<" + path[strings.LastIndex(path, ".")+1:] + ">"
	case userNames.MatchString(path):
		for _, user := range e.users {
			if rest, ok := strings.CutPrefix(text, user); ok {
				text = "<user>" + rest
			}
		}
	}
	for _, user := range e.users {
		text = strings.ReplaceAll(text, "by "+user, "by <user>")
	}
	return e.normalizeText(text)
}

const maxColumns = 140

// format returns a value as JSON with sorted keys. What fits on the line, of which used columns are taken, stays on it.
func format(value any, indent string, used int) string {
	var members []string
	brackets := "[]"
	inner := indent + "  "
	switch v := value.(type) {
	case map[string]any:
		brackets = "{}"
		for _, key := range slices.Sorted(maps.Keys(v)) {
			name := format(key, "", 0) + ": "
			members = append(members, name+format(v[key], inner, len(inner+name)))
		}
	case []any:
		for _, element := range v {
			members = append(members, format(element, inner, len(inner)))
		}
	default:
		var text strings.Builder
		encoder := json.NewEncoder(&text)
		encoder.SetEscapeHTML(false)
		_ = encoder.Encode(v) // a string, number, boolean or null
		return strings.TrimSpace(text.String())
	}
	line := brackets[:1] + strings.Join(members, ", ") + brackets[1:]
	if len(members) == 0 || (used+len(line) <= maxColumns && !strings.Contains(line, "\n")) {
		return line
	}
	return brackets[:1] + "\n" + inner + strings.Join(members, ",\n"+inner) + "\n" + indent + brackets[1:]
}
