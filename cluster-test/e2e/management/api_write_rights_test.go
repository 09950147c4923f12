package management

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/node/admin"
)

// TestWriteOnAllowsOnlyChangesOfOperator sends every route of weir's API, and pins those that write=on adds to a location.
func TestWriteOnAllowsOnlyChangesOfOperator(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `upstream app { zone app 64k; server 127.0.0.1:9; } keyval_zone zone=flags:32k;
		server { listen LISTEN; location /read/ { api; } location /write/ { api write=on; } location /operator/ { api role=operator; } }`)
	isRefusal := regexp.MustCompile(`^40[135]`).MatchString
	allows := func(location, route string) bool {
		user := apiUser{t: t, base: "http://" + w.Addr + location}.with(admin.HeaderRequestID, "invalid")
		return !isRefusal(user.do(fillPath(route) + " x"))
	}
	var added []string
	for route := range routeRoles(apiUser{t: t, base: "http://" + w.Addr + "/read"}) {
		if !strings.Contains(route, " /weir/") || !allows("/write", route) {
			continue
		}
		if !allows("/operator", route) {
			t.Errorf("write=on allows %s, and the role operator does not", route)
		}
		if !allows("/read", route) {
			added = append(added, route)
		}
	}
	slices.Sort(added)
	want := []string{
		"DELETE /weir/2/upstreams/{upstream}/servers/{server}",
		"PATCH /weir/2/upstreams/{upstream}/servers/{server}",
		"POST /weir/2/changes/{index}/undo",
		"POST /weir/2/releases",
		"POST /weir/2/releases/{upstream}/{action}",
		"POST /weir/2/upstreams/{upstream}/servers",
	}
	if !slices.Equal(added, want) {
		t.Errorf("write=on adds %q, want %q", added, want)
	}
}

// A server on the control socket would give its clients every role.
func TestWriteOnCannotProxyToControlSocket(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `upstream app { zone app 64k; server 127.0.0.1:9; } server { listen LISTEN; location /api/ { api write=on; } }`)
	user := apiUser{t: t, base: "http://" + w.Addr + "/api"}
	user.expect(`POST /weir/2/upstreams/app/servers {"server":"unix:/none/a.sock"}`, "^403.*needs the role admin")
	user.expect(`PATCH /weir/2/upstreams/app/servers/127.0.0.1:9 {"server":"unix:/none/a.sock"}`, "^403.*needs the role admin")

	added := user.do(`POST /9/http/upstreams/app/servers {"server":"unix:/none/app.sock"}`)
	id := regexp.MustCompile(`^201 .*"id":(\d+)`).FindStringSubmatch(added)
	if id == nil {
		t.Fatalf("the NGINX Plus API refuses an application's socket: %s", added)
	}
	for _, address := range []string{"unix:/none/control.sock", "UNIX:/none/weir.control.sock", "unix:/none/../none//control.sock"} {
		body := ` {"server":"` + address + `"}`
		user.expect("POST /9/http/upstreams/app/servers"+body, "^403.*needs the role admin")
		user.expect("PATCH /9/http/upstreams/app/servers/"+id[1]+body, "^403.*needs the role admin")
	}
}
