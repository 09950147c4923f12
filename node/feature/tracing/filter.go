package tracing

import (
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
)

// Filter selects requests. All of its fields must match; an empty one matches everything.
type Filter struct {
	Host     string `json:"host,omitempty"`
	Path     string `json:"path,omitempty"`   // a prefix
	Client   string `json:"client,omitempty"` // an address or a CIDR range
	Upstream string `json:"upstream,omitempty"`
	Status   string `json:"status,omitempty"` // a code or a class
	MinMS    int64  `json:"min_ms,omitempty"`
}

// String describes the requests that f selects.
func (f Filter) String() string {
	var parts []string
	for _, field := range [][2]string{{"host", f.Host}, {"path", f.Path}, {"client", f.Client}, {"upstream", f.Upstream}, {"status", f.Status}} {
		if field[1] != "" {
			parts = append(parts, field[0]+" "+field[1])
		}
	}
	if f.MinMS > 0 {
		parts = append(parts, "at least "+strconv.FormatInt(f.MinMS, 10)+" ms")
	}
	if parts == nil {
		return "all requests"
	}
	return "requests with " + strings.Join(parts, ", ")
}

// maxFieldLen limits each text of a Filter, in bytes.
const maxFieldLen = 1024

// compile returns the rule for f, without its expiry.
func (f Filter) compile() (*lb.TraceRule, error) {
	rule := &lb.TraceRule{
		Host:        strings.ToLower(strings.TrimSuffix(f.Host, ".")),
		Upstream:    f.Upstream,
		PathPrefix:  f.Path,
		Client:      ParseClient(f.Client),
		MinDuration: time.Duration(f.MinMS) * time.Millisecond,
	}
	rule.MinStatus, rule.MaxStatus = ParseStatus(f.Status)
	hasPort := strings.LastIndexByte(f.Host, ':') > strings.LastIndexByte(f.Host, ']')
	switch {
	case max(len(f.Host), len(f.Path), len(f.Client), len(f.Upstream), len(f.Status)) > maxFieldLen:
		return nil, admin.Errorf(admin.BadRequest, "a filter is longer than %d bytes", maxFieldLen)
	case hasPort, strings.ContainsAny(f.Host, "/*"):
		return nil, admin.Errorf(admin.BadRequest, "invalid host: want a name without a port or a wildcard, such as example.com")
	case f.Path != "" && !IsPathPrefix(f.Path):
		return nil, admin.Errorf(admin.BadRequest, "invalid path: want the start of a path, such as /api/, without a query or a wildcard")
	case f.Client != "" && !rule.Client.IsValid():
		return nil, admin.Errorf(admin.BadRequest, "invalid client: want an IP address or a CIDR range")
	case f.Status != "" && rule.MinStatus == 0:
		return nil, admin.Errorf(admin.BadRequest, "invalid status: want a code such as 502 or a class such as 5xx")
	case f.MinMS < 0, f.MinMS > maxDuration.Milliseconds():
		return nil, admin.Errorf(admin.BadRequest, "invalid minimum duration: want at most 24h")
	}
	return rule, nil
}

// IsPathPrefix reports whether text can be the start of a path. Parameters are refused, because a match would reveal their values.
func IsPathPrefix(text string) bool {
	return strings.HasPrefix(text, "/") && !strings.ContainsAny(text, "?;#*")
}

// ParseStatus returns the bounds of a status code or of a class such as 5xx, or zeros if text is neither.
func ParseStatus(text string) (low, high int) {
	width := 0
	if class, found := strings.CutSuffix(strings.ToLower(text), "xx"); found {
		text = class + "00"
		width = 99
	}
	low, err := strconv.Atoi(text)
	if err != nil || low < 100 || low > 999 {
		return 0, 0
	}
	return low, low + width
}

// ParseClient parses an IP address or a CIDR range. The result is invalid if text is neither.
func ParseClient(text string) netip.Prefix {
	if addr, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen())
	}
	prefix, _ := netip.ParsePrefix(text) // an error yields an invalid prefix
	return prefix
}
