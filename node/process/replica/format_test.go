package replica

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb"
)

// gobSchema describes a type as gob sees it: field names and kinds, but no type names.
func gobSchema(t reflect.Type) string {
	if _, ok := reflect.PointerTo(t).MethodByName("MarshalBinary"); ok {
		return t.String()
	}
	switch t.Kind() {
	case reflect.Pointer:
		return gobSchema(t.Elem())
	case reflect.Slice, reflect.Array:
		return "[]" + gobSchema(t.Elem())
	case reflect.Map:
		return "map[" + gobSchema(t.Key()) + "]" + gobSchema(t.Elem())
	case reflect.Struct:
		var fields []string
		for i := range t.NumField() {
			if f := t.Field(i); f.IsExported() {
				fields = append(fields, f.Name+" "+gobSchema(f.Type))
			}
		}
		return "{" + strings.Join(fields, "; ") + "}"
	}
	return t.Kind().String()
}

// Processes of different versions exchange these messages, and gob silently drops a field that was renamed. Fields may
// only be added.
func TestGobFormat(t *testing.T) {
	t.Parallel()
	for typ, want := range map[reflect.Type]string{
		reflect.TypeFor[replicationUpdate](): "{State {Snapshot []uint8; Pairs []{Zone string; Key string; Pair {Value string; " +
			"Until int64}; Removed bool}; Documents map[string]{Data []uint8; Revision uint64; Backup bool; Confidential bool; " +
			"Encrypted bool; SecretID uint16}}; Balancer {Keyvals map[string]{Reset bool; Set []{Key string; Value string; Until int64}; " +
			"Removed []string}; Verdicts map[{Upstream string; Server string; Addr string}]uint8; Sessions map[string][]{Key []uint8; " +
			"Server uint64; Seen int64}; Purges []{Zone string; Key []uint8; Explicit bool}}}",
		reflect.TypeFor[updateAck](): "{Standby bool; ReportsUsage bool; Usage map[string]map[string]{InFlight int; Age int64}}",
		reflect.TypeFor[forwardedRequest](): "{Endpoint {Metrics bool; Base string; Write bool}; Method string; Host string; " +
			"Path string; Query string; RequestURI string; RemoteAddr string; LocalAddr {IP []uint8; Port int; Zone string}; " +
			"Client {Authenticated bool; User string; HostInServerName bool; Details bool; RequiresRole bool; Role string; " +
			"AcceptsTokens bool; LogoutPath string; Session string; Authentication string}; Header map[string][]string; Body []uint8}",
	} {
		if got := gobSchema(typ); got != want {
			t.Errorf("%s:\n got %s\nwant %s", typ, got, want)
		}
	}
}

// The JSON bodies cross between versions too.
func TestJSONFormat(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		body any
		want string
	}{
		{findSessionRequest{}, `{"zone":"","key":[0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0]}`},
		{findSessionResponse{}, `{"session":{"Key":[0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0],"Server":0,"Seen":0},"found":false}`},
		{putSessionsRequest{}, `{"zones":null}`},
		{rateLimitRequest{}, `{"zone":"","key":[0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0],"rate":0,"burst":0}`},
		{rateLimitResponse{}, `{"excess":0,"admitted":false,"found":false}`},
		{lb.Purge{}, `{"zone":"","key":null,"explicit":false}`},
	} {
		if got, err := json.Marshal(tt.body); string(got) != tt.want {
			t.Errorf("%T:\n got %s, %v\nwant %s", tt.body, got, err, tt.want)
		}
	}
}
