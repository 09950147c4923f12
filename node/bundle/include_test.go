package bundle

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
)

func TestWildcardIncludeIsNeverSkipped(t *testing.T) {
	t.Parallel()
	const refused = `"read" or "local"`
	for name, tc := range map[string]struct {
		pattern, permissions string
		nodeDir              string // what the node that received the version may read
		want                 string // the error, if any
	}{
		"allowed":                   {"DIR/node/rules/*", "read DIR/node;", "node", ""},
		"not allowed":               {"DIR/node/rules/*", "", "node", refused},
		"not allowed and absent":    {"DIR/node/none/*", "", "node", refused},
		"no local directory":        {"@local/*.conf", "", "", `no "local" directory`},
		"link out of local":         {"@local/link/*", "local DIR/local;", "", refused},
		"link out of read":          {"DIR/local/link/*", "read DIR/local;", "local", refused},
		"unreadable directory":      {"DIR/node/loop/*", "read DIR/node;", "node", "symbolic links|" + refused},
		"partly packed":             {"DIR/*/rules/*", "read DIR/node;", "node", "include that directory separately"},
		"unreadable when packed":    {"DIR/n*/loop/*", "", "", "symbolic links"},
		"no match beside the file":  {"conf.d/*.conf", "", "", ""},
		"no match outside of it":    {"DIR/modules-enabled/*.conf", "", "", ""},
		"packed from outside of it": {"DIR/node/rules/*", "", "", ""},
		"stored by an earlier weir": {"DIR/node/rules/*", "", "node forgotten", refused},
		"no match in local":         {"@local/*.conf", "local DIR/local;", "", ""},
	} {
		dir := writeFiles(t, map[string]string{
			"site/site.conf":    "http { include " + tc.pattern + "; }",
			"own/weir.conf":     "cluster { name c; expect 1; data data; secret secret; } shared_config { " + tc.permissions + " }",
			"node/rules/a.conf": "deny all;",
			"local/.keep":       "",
		})
		for link, target := range map[string]string{"/local/link": "../node/rules", "/node/loop": "loop"} {
			if err := os.Symlink(target, dir+link); err != nil {
				t.Fatal(err)
			}
		}
		own, err := config.Load(config.Options{File: dir + "/own/weir.conf"})
		if err != nil {
			t.Fatal(err)
		}
		var o PackOptions
		nodeDir, isForgotten := strings.CutSuffix(tc.nodeDir, " forgotten")
		if nodeDir != "" {
			o.NodeDirs = []string{dir + "/" + nodeDir}
		}
		b, err := Pack(dir+"/site/site.conf", o)
		if err == nil {
			if isForgotten {
				b.NodeDirs = nil
			}
			_, err = config.LoadSharedConfig(own, b)
		}
		if (err == nil) != (tc.want == "") || !regexp.MustCompile(tc.want).MatchString(fmt.Sprint(err)) {
			t.Errorf("%s: got %v, want %q", name, err, tc.want)
		}
	}
}

func TestPostedBundleGetsTheStandardIncludesOfAPackedOne(t *testing.T) {
	t.Parallel()
	files := map[string]string{
		"site.conf":     "http { include mime.types; include conf.d/*.conf; # include scgi_params;\n}",
		"conf.d/a.conf": `server { include "./fastcgi_params"; include proxy_params; return 200 "include uwsgi_params;"; }`,
		"proxy_params":  "proxy_set_header X-Own 1;",
	}
	packed, err := Pack(writeFiles(t, files)+"/site.conf", PackOptions{})
	if err != nil {
		t.Fatal(err)
	}
	posted := &Bundle{Dir: "/etc/weir", Main: "site.conf"}
	for name, text := range files {
		posted.Files = append(posted.Files, File{Name: name, Data: []byte(text)})
	}
	if err := posted.AddStandardIncludes(); err != nil {
		t.Fatal(err)
	}
	if len(posted.Files) != 5 || posted.Digest() != packed.Digest() {
		t.Errorf("%d files, want 5; difference from the packed bundle: %v", len(posted.Files), Diff(packed, posted))
	}
}
