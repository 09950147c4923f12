package setup

import (
	"fmt"
	"strings"
	"testing"
)

func TestAPIListenOptionAddsDirectiveOnce(t *testing.T) {
	t.Parallel()
	const member = "cluster { name shop; node b; listen 192.0.2.2; join 192.0.2.1; data d; secret s; }"
	for _, c := range []struct{ own, option, want string }{
		{"", "7948", "[0.0.0.0:7948]"},
		{"", "[::1]:9000", "[[::1]:9000]"},
		{"data d; api_listen 0.0.0.0;", "7948", "[0.0.0.0:7948]"},
		{member + "api_listen 7948;", "7948", "[0.0.0.0:7948]"},
		{member, "7948", `add "api_listen 7948;"`},
		{"", "1; user root", "invalid --api-listen"},
	} {
		node := NodeOptions{Name: "b", Listen: "192.0.2.2", APIListen: c.option}
		plan, err := prepareFileChanges(writeConfig(t, c.own+"http {}"), tokenWith("allow", "all"), node)
		got := fmt.Sprint(err)
		if err == nil {
			var addrs []string
			for _, l := range plan.Config.APIListens {
				addrs = append(addrs, l.Addr.String())
			}
			got = fmt.Sprint(addrs)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q with %q: got %s, want %s", c.own, c.option, got, c.want)
		}
	}
}
