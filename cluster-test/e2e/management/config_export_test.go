package management

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestExportAndDriftCheckByRole(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	l := &laptop{Cluster: harness.NewCluster(t, 1), dir: t.TempDir()}
	n := l.Nodes[0]
	n.MainConf = fmt.Sprintf("shared_config { read %s; }", n.Path("www"))
	harness.WriteTree(t, n.Path("www"), map[string]string{"node.conf": "gzip on;"})
	const locations = "location /tokens/ { api tokens=on; } location /write/ { api write=on; }"
	l.Configure("server { listen LISTEN; " + locations + " }")
	l.Start()
	l.env = []string{"WEIR_SERVER=http://" + n.Addr + "/tokens", "WEIR_TOKEN=" + l.createToken("ci", "admin")}
	viewer := l.with("WEIR_TOKEN=" + l.createToken("drift", "viewer"))
	write := func(more, lineEnd string) {
		const format = "http { access_log off; include mime.types; proxy_set_header Authorization hunter2; %s server { listen %s; %s } }%s"
		harness.WriteTree(t, l.dir, map[string]string{"git/site.conf": fmt.Sprintf(format, more, n.Addr, locations, lineEnd), "keys/users": "a:b"})
	}
	const drift = "config diff git/site.conf --exit-code"

	write("", "\n")
	viewer.expect(7, drift, "no shared configuration yet")
	for _, more := range []string{"include " + n.Path("www/node.conf") + ";", "auth_basic_user_file ../keys/users;"} {
		write(more, "\n")
		l.expect(0, "config apply --now git/site.conf", "is active")
		viewer.expect(0, drift, "")
		write(more, "\r\n")
		viewer.expect(7, drift, "only the line ends differ")
		l.expect(7, drift, "only the line ends differ")
	}
	write("", "\n")
	if got := strings.Join(strings.Fields(viewer.expect(7, drift+" -o json", "")), ""); got != `{"version":2,"matches":false}` {
		t.Errorf("a viewer learns %s", got)
	}

	viewer.expect(1, "config export out", "needs the role admin")
	l.with("WEIR_SERVER=http://"+n.Addr+"/write", "WEIR_TOKEN=").expect(1, "config export out", "")
	l.expect(1, "config export out 9", "version 9 not found")
	l.expect(0, "config export out", "the file to apply is out/site.conf")
	if err := os.RemoveAll(l.dir + "/keys"); err != nil {
		t.Fatal(err)
	}
	l.expect(0, "config check out/site.conf", "is valid")
	l.expect(0, "config apply out/site.conf", "no changes: version 2")
	l.expect(0, "config export old 1", "exported version 1")
	l.expect(0, "config apply --now old/site.conf", "version 3 is active")
	l.expect(0, "config diff 1 3 --exit-code", "")
	l.expect(0, "audit --action config.export", "version 2")
}
